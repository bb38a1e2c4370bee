// What a worker runs in one go: one test method, or all methods of a class whose tests share a cluster.

import java.util.List;
import java.util.stream.Stream;

/** A job with a `failure` is the second run of that one variant of its method. */
record Job(String classPath, String type, List<String> methods, boolean sharesCluster, int round, Result failure) {
    /** The name of the first method. */
    String test() {
        return ClassList.testName(type, methods.get(0));
    }

    Job with(Job other) {
        List<String> both = Stream.concat(methods.stream(), other.methods.stream()).toList();
        return new Job(classPath, type, both, sharesCluster, round, failure);
    }

    Job inRound(int number) {
        return new Job(classPath, type, methods, sharesCluster, number, failure);
    }

    Job after(Result firstRun) {
        return new Job(classPath, type, methods, sharesCluster, round, firstRun);
    }

    /** The result as the run records it. */
    Result label(Result result) {
        if (failure != null) return failure.then(result);
        return round == 1 ? result : result.inRound(round);
    }
}
