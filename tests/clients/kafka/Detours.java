// Replaces methods of Kafka's classes while the JVM loads them. Kafka's jars stay as they were published.

import static net.bytebuddy.matcher.ElementMatchers.isBridge;
import static net.bytebuddy.matcher.ElementMatchers.isMethod;
import static net.bytebuddy.matcher.ElementMatchers.isPublic;
import static net.bytebuddy.matcher.ElementMatchers.isStatic;
import static net.bytebuddy.matcher.ElementMatchers.nameContains;
import static net.bytebuddy.matcher.ElementMatchers.namedOneOf;
import static net.bytebuddy.matcher.ElementMatchers.not;

import java.util.HashMap;
import java.util.Map;
import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.agent.builder.AgentBuilder;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.description.method.MethodDescription;
import net.bytebuddy.implementation.bytecode.assign.Assigner;
import net.bytebuddy.matcher.ElementMatcher;

public final class Detours {
    /** The new body of a method. `self` is null if the method is static. */
    interface Body {
        Object run(Object self, Object[] arguments) throws Exception;
    }

    /** A body returns this to let the original method run after it. */
    static final Object ORIGINAL = new Object();
    static final Body NOTHING = (self, arguments) -> null;

    private static final Map<String, Map<String, Body>> BODIES = new HashMap<>();
    private static final Map<String, String[]> KEPT = new HashMap<>();

    private Detours() {}

    /** Replaces all methods of this name. */
    static void replace(String type, String method, Body body) {
        BODIES.computeIfAbsent(type, unused -> new HashMap<>()).put(method, body);
    }

    /** Lets every public method of this class throw NotAvailable, unless it is replaced or is one of these. */
    static void keepOnly(String type, String... methods) {
        KEPT.put(type, methods);
    }

    /** Must run before any of the classes is loaded. */
    static void install() {
        agent().ignore(type -> !BODIES.containsKey(type.getName()))
            .type(type -> true)
            .transform((builder, type, loader, module, domain) ->
                builder.visit(Advice.to(Detour.class).on(replacedIn(type.getName()))))
            .installOn(ByteBuddyAgent.getInstrumentation());
    }

    static AgentBuilder agent() {
        var errors = AgentBuilder.Listener.StreamWriting.toSystemError().withErrorsOnly();
        return new AgentBuilder.Default().disableClassFormatChanges().with(errors);
    }

    private static ElementMatcher<MethodDescription> replacedIn(String type) {
        ElementMatcher.Junction<MethodDescription> methods = isMethod().and(not(isBridge()));
        if (!KEPT.containsKey(type)) return methods.and(namedOneOf(BODIES.get(type).keySet().toArray(String[]::new)));
        return methods.and(isPublic()).and(not(isStatic().or(nameContains("$")).or(namedOneOf(KEPT.get(type)))));
    }

    /** Returns the method's result in an array, or null to let the original method run. */
    public static Object[] call(String type, String method, Object self, Object[] arguments) throws Exception {
        Body body = BODIES.get(type).get(method);
        if (body == null) throw NotAvailable.internals(type.substring(type.lastIndexOf('.') + 1) + "." + method);
        Object result = body.run(self, arguments);
        return result == ORIGINAL ? null : new Object[] {result};
    }

    /** Byte Buddy copies this code to the beginning and the end of each replaced method. */
    private static final class Detour {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static Object[] enter(
            @Advice.Origin("#t") String type,
            @Advice.Origin("#m") String method,
            @Advice.This(optional = true) Object self,
            @Advice.AllArguments Object[] arguments
        ) throws Exception {
            return call(type, method, self, arguments);
        }

        @Advice.OnMethodExit
        static void exit(
            @Advice.Enter Object[] given,
            @Advice.Return(readOnly = false, typing = Assigner.Typing.DYNAMIC) Object result
        ) {
            if (given != null) result = given[0];
        }
    }
}
