// Hands out the ports of this worker. They are taken in turn, so that a client which an earlier test has left running
// does not reach the brokers of the next test.

import java.util.HashSet;
import java.util.Set;

final class Ports {
    private static final int FIRST = Integer.getInteger("suite.first.port");
    private static final Set<Integer> TAKEN = new HashSet<>();
    private static int next;

    private Ports() {}

    static synchronized int take() {
        for (int tries = 0; tries < WorkerProcess.PORTS; tries++) {
            int port = FIRST + next++ % WorkerProcess.PORTS;
            if (TAKEN.add(port)) return port;
        }
        throw new IllegalStateException("all ports of this worker are taken");
    }

    static synchronized void release(int port) {
        TAKEN.remove(port);
    }
}
