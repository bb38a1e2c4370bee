// Reads left-out.txt, which names the tests that do not run. Each has a kind of reason, and the reason itself.

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.regex.Pattern;

record LeftOutList(List<Entry> entries) {
    static final LeftOutList EMPTY = new LeftOutList(List.of());

    record Entry(Pattern tests, String reason) {}

    static LeftOutList read(Path sources) throws IOException {
        List<Entry> entries = new ArrayList<>();
        String kind = null;
        String reason = null;
        for (String line : Files.readAllLines(sources.resolve("left-out.txt"))) {
            if (line.isBlank() || line.startsWith("#")) continue;
            if (line.startsWith("[")) {
                kind = line.substring(1, line.length() - 1);
                reason = null;
            } else if (!line.startsWith(" ")) {
                reason = line;
            } else if (kind == null || reason == null) {
                throw new IOException("left-out.txt has no reason for " + line.strip());
            } else {
                entries.add(new Entry(Pattern.compile(line.strip()), kind + ": " + reason));
            }
        }
        return new LeftOutList(entries);
    }

    /** Why this test is left out, as "KIND: REASON". */
    Optional<String> reason(String test) {
        return entries.stream().filter(entry -> entry.tests.matcher(test).find()).map(Entry::reason).findFirst();
    }
}
