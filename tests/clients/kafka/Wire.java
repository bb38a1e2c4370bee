// Sends the glue's own requests to a broker on this machine. Unlike Kafka's clients, it asks exactly that broker, and
// needs no threads.

import java.io.DataInputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.ApiVersionsRequest;
import org.apache.kafka.common.requests.ApiVersionsResponse;
import org.apache.kafka.common.requests.RequestHeader;

final class Wire {
    private static final Map<Short, Short> NEWEST_SERVED = new ConcurrentHashMap<>();

    private Wire() {}

    /** Asks the first broker of this JVM which versions it serves. */
    static synchronized void learnVersions(int port) {
        if (!NEWEST_SERVED.isEmpty()) return;
        var response = (ApiVersionsResponse) ask(port, new ApiVersionsRequest.Builder((short) 3));
        response.data().apiKeys().forEach(api -> NEWEST_SERVED.put(api.apiKey(), api.maxVersion()));
    }

    static boolean isServed(ApiKeys api) {
        return NEWEST_SERVED.containsKey(api.id);
    }

    static short newestServed(ApiKeys api) {
        return NEWEST_SERVED.getOrDefault(api.id, Short.MAX_VALUE);
    }

    static Socket connect(int port) throws IOException {
        Socket socket = new Socket(InetAddress.getLoopbackAddress(), port);
        socket.setSoTimeout(30_000);
        socket.setTcpNoDelay(true);
        return socket;
    }

    static AbstractResponse ask(int port, AbstractRequest.Builder<?> request) {
        try (Socket socket = connect(port)) {
            return ask(socket, request);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    static AbstractResponse ask(Socket socket, AbstractRequest.Builder<?> builder) throws IOException {
        short version = (short) Math.min(builder.latestAllowedVersion(), newestServed(builder.apiKey()));
        RequestHeader header = new RequestHeader(builder.apiKey(), version, "glue", 1);
        ByteBuffer request = builder.build(version).serializeWithHeader(header);
        ByteBuffer frame = ByteBuffer.allocate(Integer.BYTES + request.remaining());
        socket.getOutputStream().write(frame.putInt(request.remaining()).put(request).array());
        DataInputStream input = new DataInputStream(socket.getInputStream());
        return AbstractResponse.parseResponse(ByteBuffer.wrap(input.readNBytes(input.readInt())), header);
    }
}
