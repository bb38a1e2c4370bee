// Keeps the key pairs for the certificates of the tests. Making new ones took most of the processor time of a test with
// TLS. The pairs are handed out in turn, so the certificates of one test still have different keys.

import java.io.ObjectInputStream;
import java.io.ObjectOutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.util.concurrent.atomic.AtomicInteger;

final class KeyPairs {
    private static final int COUNT = 32;
    /** All workers of a run share this folder. */
    private static final Path FOLDER = Worker.LOGS.resolve("key-pairs");
    private static final AtomicInteger TAKEN = new AtomicInteger();

    private KeyPairs() {}

    static KeyPair nextRsa() throws Exception {
        Path file = Files.createDirectories(FOLDER).resolve("rsa-" + TAKEN.getAndIncrement() % COUNT);
        if (!Files.exists(file)) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
            generator.initialize(2048);
            Path draft = Files.createTempFile(FOLDER, "draft-", null);
            try (var output = new ObjectOutputStream(Files.newOutputStream(draft))) {
                output.writeObject(generator.generateKeyPair());
            }
            Files.move(draft, file, StandardCopyOption.ATOMIC_MOVE);
        }
        try (var input = new ObjectInputStream(Files.newInputStream(file))) {
            return (KeyPair) input.readObject();
        }
    }
}
