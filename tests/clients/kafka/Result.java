// The result of one test, and its form as a line of results.tsv and verdicts.tsv: six fields, separated by tabs.

import java.util.Locale;

/**
 * A method with parameters has one result for each `variant`. The `remark` is the error of a failure, or the reason
 * why a test is left out. With `junitId`, JUnit finds the variant again.
 */
record Result(Outcome outcome, String test, String variant, long seconds, String remark, String junitId) {
    enum Outcome {
        PASSED, PASSED_ALONE, FAILED, FAILED_TWICE, LEFT_OUT;

        String word() {
            return name().toLowerCase(Locale.ROOT).replace('_', '-');
        }

        boolean isFailure() {
            return this == FAILED || this == FAILED_TWICE;
        }
    }

    static Result of(String test, Outcome outcome, String remark) {
        return new Result(outcome, test, "", 0, remark, "");
    }

    static Result parse(String line) {
        String[] fields = line.split("\t", -1);
        Outcome outcome = Outcome.valueOf(fields[0].toUpperCase(Locale.ROOT).replace('-', '_'));
        return new Result(outcome, fields[1], fields[2], Long.parseLong(fields[3]), fields[4], fields[5]);
    }

    String line() {
        return String.join("\t", outcome.word(), test, variant, "" + seconds, oneLine(remark, 500), junitId);
    }

    static String oneLine(String text, int maxLength) {
        String line = text.replaceAll("[\\s\\p{Cntrl}]+", " ").strip();
        return line.substring(0, Math.min(line.length(), maxLength));
    }

    String name() {
        return (test + " " + variant).strip();
    }

    Result leftOut(String reason) {
        return new Result(Outcome.LEFT_OUT, test, variant, seconds, reason, junitId);
    }

    Result inRound(int round) {
        return new Result(outcome, test, variant + " (round " + round + ")", seconds, remark, junitId);
    }

    /** What this failure becomes after its second run. A test that passes then keeps its first error as the remark. */
    Result then(Result second) {
        if (second.outcome == Outcome.PASSED) {
            return new Result(Outcome.PASSED_ALONE, test, variant, second.seconds, remark, junitId);
        }
        return new Result(Outcome.FAILED_TWICE, test, variant, second.seconds, second.remark, junitId);
    }
}
