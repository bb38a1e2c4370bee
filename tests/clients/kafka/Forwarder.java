// Stands in front of a listener, and logs each connection in before it forwards the client's bytes.
//
// Kafka's tests of ACLs use plain listeners, and a class of their own that names the principal of each listener.
// Chronik loads no classes, so it learns the principal from this login.

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;
import org.apache.kafka.common.utils.Utils;

final class Forwarder {
    static final String PASSWORD = "secret";

    private final ServerSocket listener;
    private final int brokerPort;
    private final Callable<String> user;

    /** `user` is called for each connection. */
    Forwarder(int port, int brokerPort, Callable<String> user) throws IOException {
        listener = new ServerSocket(port, 50, InetAddress.getLoopbackAddress());
        this.brokerPort = brokerPort;
        this.user = user;
        inBackground(() -> {
            while (true) {
                Socket client = listener.accept();
                inBackground(() -> forward(client));
            }
        });
    }

    void close() {
        Utils.closeQuietly(listener, "forwarder");
    }

    private long forward(Socket client) throws Exception {
        try (client; Socket broker = Wire.connect(brokerPort)) {
            byte[] plain = ("\0" + user.call() + "\0" + PASSWORD).getBytes(StandardCharsets.UTF_8);
            var login = new SaslAuthenticateRequestData().setAuthBytes(plain);
            Wire.ask(broker, new SaslHandshakeRequest.Builder(new SaslHandshakeRequestData().setMechanism("PLAIN")));
            Wire.ask(broker, new SaslAuthenticateRequest.Builder(login));
            broker.setSoTimeout(0);
            client.setTcpNoDelay(true);
            inBackground(() -> {
                try (client) {
                    return broker.getInputStream().transferTo(client.getOutputStream());
                }
            });
            return client.getInputStream().transferTo(broker.getOutputStream());
        }
    }

    /** The work ends with an exception when its socket closes. The task drops that exception. */
    private static void inBackground(Callable<?> work) {
        Thread thread = new Thread(new FutureTask<>(work), "forwarder");
        thread.setDaemon(true);
        thread.start();
    }
}
