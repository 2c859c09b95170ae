package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;

import com.google.gson.Gson;
import java.io.IOException;
import java.util.List;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/** A fresh three-server ensemble for each test. {@code paddock} must be on the PATH. */
final class Ensemble implements BeforeEachCallback, AfterEachCallback {
    private record Server(String admin, String mode, long pid) {}

    private record Description(String connect, List<Server> servers) {}

    private Process dev;
    private Description description;

    @Override
    public void beforeEach(ExtensionContext context) throws IOException {
        // With this setting, a leader change disconnects every client, as it does in ZooKeeper.
        dev = start("paddock", "dev", "--members", "3", "--json", "--set", "paddock.keepConnections=false");
        description = new Gson().fromJson(dev.inputReader().readLine(), Description.class);
        assertNotNull(description, "paddock dev did not start");
    }

    @Override
    public void afterEach(ExtensionContext context) throws InterruptedException {
        if (dev != null) {
            dev.destroy();
            dev.waitFor();
        }
    }

    String connect() {
        return description.connect();
    }

    void expire(long session) throws IOException, InterruptedException {
        String admin = description.servers().get(0).admin();
        assertEquals(0, start("paddock", "expire-session", "--admin-server", admin, "%#x".formatted(session)).waitFor());
    }

    /** Kills the server that was the leader at startup. */
    void killLeader() {
        Server leader = description.servers().stream().filter(server -> server.mode().equals("leader")).findAny().orElseThrow();
        ProcessHandle.of(leader.pid()).orElseThrow().destroyForcibly();
    }

    private static Process start(String... command) throws IOException {
        return new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
    }
}
