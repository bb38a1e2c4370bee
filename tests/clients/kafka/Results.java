// The file of results, from which an interrupted run continues.
//
// All variants of a method are appended together, so a method is either complete or absent. The result of a second run
// is appended too, and overrides the first.

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

final class Results {
    private final Path file;
    private final Map<String, Map<String, Result>> byTestAndVariant = new LinkedHashMap<>();

    Results(Path file) throws IOException {
        this.file = file;
        if (Files.exists(file)) Files.readAllLines(file).stream().map(Result::parse).forEach(this::remember);
    }

    private void remember(Result result) {
        byTestAndVariant.computeIfAbsent(result.test(), unused -> new LinkedHashMap<>()).put(result.variant(), result);
    }

    synchronized void add(List<Result> results) throws IOException {
        List<String> lines = results.stream().map(Result::line).toList();
        Files.write(file, lines, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        for (Result result : results) {
            remember(result);
            String remark = Result.oneLine(result.remark(), 200);
            System.out.printf("%s %s (%d s) %s%n", result.outcome().word(), result.name(), result.seconds(), remark);
        }
    }

    synchronized boolean has(String test) {
        return byTestAndVariant.containsKey(test);
    }

    synchronized List<Result> of(String test) {
        return List.copyOf(byTestAndVariant.getOrDefault(test, Map.of()).values());
    }

    synchronized void forget(Set<String> tests) throws IOException {
        byTestAndVariant.keySet().removeAll(tests);
        var kept = byTestAndVariant.values().stream().flatMap(variants -> variants.values().stream());
        Files.write(file, kept.map(Result::line).toList());
    }
}
