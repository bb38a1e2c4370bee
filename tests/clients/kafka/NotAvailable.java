// Ends a test that needs something which only a broker inside the JVM has. The test is reported as left out, with the
// name of what it needed. This is an Error, because the waiting loops of the tests swallow exceptions.

import java.util.Optional;

final class NotAvailable extends Error {
    private static final long serialVersionUID = 1;

    /** The two parts of the reason are as in left-out.txt. */
    NotAvailable(String kind, String what) {
        super(kind + ": The test needs " + what + ".");
    }

    static NotAvailable internals(String what) {
        return new NotAvailable("Kafka's internals", what);
    }

    static NotAvailable plugin(String what) {
        return new NotAvailable("Java plugins", what);
    }

    /** Looks only at the causes. A failure stays a failure if the cleanup after it needs something. */
    static Optional<String> causeOf(Throwable error) {
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            if (cause instanceof NotAvailable) return Optional.of(cause.getMessage());
        }
        return Optional.empty();
    }
}
