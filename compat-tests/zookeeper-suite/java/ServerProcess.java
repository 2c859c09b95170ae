package compat;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;

/** The server under test. It gets the system properties that a test has set for the server in its own JVM. */
public final class ServerProcess {
    public static final int EXIT_INVALID_CONFIGURATION = 2;
    private static final Path LOGS = Path.of("servers");

    static {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> ProcessHandle.current().children().forEach(ProcessHandle::destroyForcibly)));
    }

    private final Process process;

    /** The variable SERVER_COMMAND has one word in each line. */
    public ServerProcess(Path config) throws IOException {
        List<String> command = new ArrayList<>(System.getenv("SERVER_COMMAND").lines().toList());
        command.add(config.toString());
        String text = Files.readString(config);
        String address = text.contains("secureClientPort=") ? "secureClientPortAddress" : "clientPortAddress";
        Files.writeString(config, text + "\n" + address + "=127.0.0.1\n");
        Path log = Files.createTempFile(Files.createDirectories(LOGS), System.currentTimeMillis() + "-", ".log");
        ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log.toFile());
        builder.environment().put("JAVA_TOOL_OPTIONS", String.join(" ", flags()) + jaasFlag(config));
        process = builder.start();
    }

    private static List<String> flags() {
        return System.getProperties().stringPropertyNames().stream()
                .filter(name -> name.startsWith("zookeeper.") || name.startsWith("java.security."))
                .map(name -> "-D" + name + "=" + System.getProperty(name))
                .toList();
    }

    /** Writes a JAAS configuration that a test has built in memory to a file. */
    private static String jaasFlag(Path config) throws IOException {
        String chosen = System.getProperty("zookeeper.sasl.serverconfig");
        if (chosen == null || System.getProperty("java.security.auth.login.config") != null) {
            return "";
        }
        StringBuilder text = new StringBuilder();
        for (String section : List.of("Server", chosen)) {
            AppConfigurationEntry entry = Configuration.getConfiguration().getAppConfigurationEntry(section)[0];
            text.append(section + " { " + entry.getLoginModuleName() + " required");
            entry.getOptions().forEach((key, value) -> text.append(" " + key + "=\"" + value + "\""));
            text.append("; };\n");
        }
        return " -Djava.security.auth.login.config=" + Files.writeString(config.resolveSibling("jaas.conf"), text);
    }

    public int waitForExit() {
        return process.onExit().join().exitValue();
    }

    public void kill() {
        process.destroyForcibly();
        waitForExit();
    }
}
