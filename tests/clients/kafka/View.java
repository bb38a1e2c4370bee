// Builds an object of one of Kafka's classes that has only a few methods. Any other method leaves the test out.

import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import java.util.function.Supplier;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.mockito.invocation.InvocationOnMock;
import scala.jdk.javaapi.CollectionConverters;
import scala.jdk.javaapi.OptionConverters;

final class View<T> {
    private final Class<T> type;
    private final Map<String, Function<Object[], Object>> methods = new HashMap<>();

    View(Class<T> type) {
        this.type = type;
        with("toString", type::getSimpleName);
    }

    View<T> with(String method, Function<Object[], Object> body) {
        methods.put(method, body);
        return this;
    }

    View<T> with(String method, Supplier<Object> body) {
        return with(method, arguments -> body.get());
    }

    T build() {
        var settings = Mockito.withSettings().stubOnly().mockMaker(MockMakers.SUBCLASS);
        return Mockito.mock(type, settings.defaultAnswer(this::answer));
    }

    /** Bodies return Java's types. Kafka moves from Scala to Java, so a method's type can depend on the release. */
    private Object answer(InvocationOnMock call) {
        String name = call.getMethod().getName();
        if (!methods.containsKey(name)) throw NotAvailable.internals(type.getSimpleName() + "." + name);
        Object result = methods.get(name).apply(call.getArguments());
        if (!call.getMethod().getReturnType().getName().startsWith("scala.")) return result;
        if (result instanceof Optional<?> optional) return OptionConverters.toScala(optional);
        if (result instanceof Collection<?> items) return CollectionConverters.asScala(List.copyOf(items));
        return result;
    }
}
