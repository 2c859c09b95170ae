package compat;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * Fails a test in which a client loses its connection although the test did not cause it. Clients reconnect and Curator retries, so
 * the assertions of a test would not notice the loss. JUnit applies this extension to all tests.
 */
public final class ConnectionGuard implements BeforeAllCallback, AfterEachCallback {
    /** Classes run in parallel, each on one thread, and their tests may create clients on further threads. */
    private static final InheritableThreadLocal<Losses> CURRENT = new InheritableThreadLocal<>();

    /** The lost connections of one test class. */
    static final class Losses {
        private final Map<String, Integer> allowed = new HashMap<>();
        private final List<String> unexpected = new ArrayList<>();

        /** Lets the clients of an address lose this many more connections during the current test. */
        synchronized void allow(String address, int count) {
            allowed.merge(address, count, Integer::sum);
        }

        synchronized void record(String address, String description) {
            if (allowed.getOrDefault(address, 0) > 0) {
                allowed.merge(address, -1, Integer::sum);
            } else {
                unexpected.add(description);
            }
        }

        private synchronized List<String> finishTest() {
            List<String> found = List.copyOf(unexpected);
            unexpected.clear();
            allowed.clear();
            return found;
        }
    }

    static Losses losses() {
        return CURRENT.get();
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        CURRENT.set(new Losses());
    }

    @Override
    public void afterEach(ExtensionContext context) {
        assertEquals(List.of(), losses().finishTest(), "lost connections that the test did not cause");
    }
}
