// Reads classes.txt, which names Kafka's test classes and the class path on which each of them runs.

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

final class ClassList {
    private ClassList() {}

    /** The classes for each folder of jars, in the order of the file. */
    static Map<String, List<String>> read(Path sources) throws IOException {
        Map<String, List<String>> classes = new LinkedHashMap<>();
        String classPath = null;
        for (String line : Files.readAllLines(sources.resolve("classes.txt"))) {
            if (line.isBlank() || line.startsWith("#")) continue;
            if (line.startsWith("[")) classPath = line.substring(1, line.length() - 1);
            else classes.computeIfAbsent(classPath, unused -> new ArrayList<>()).add(line);
        }
        return classes;
    }

    /** The name of a test in results and patterns. It lacks the parts of packages that say nothing. */
    static String testName(String type, String method) {
        return type.replaceFirst("^org\\.apache\\.kafka\\.", "").replace(".integration.", ".") + "." + method;
    }
}
