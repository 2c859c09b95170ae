package org.apache.zookeeper.server.quorum;

import compat.ServerProcess;
import java.io.IOException;
import java.nio.file.Path;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig.ConfigException;

/** Replaces the class with which tests run a server from a zoo.cfg, and starts a process instead. */
public class QuorumPeerMain {
    private ServerProcess server;

    protected void initializeAndRun(String[] arguments) throws ConfigException, IOException {
        synchronized (this) {
            server = new ServerProcess(Path.of(arguments[0]));
        }
        if (server.waitForExit() == ServerProcess.EXIT_INVALID_CONFIGURATION) {
            throw new ConfigException("the server refused " + arguments[0]);
        }
    }

    public synchronized void shutdown() {
        if (server != null) {
            server.kill();
        }
    }
}

/** Replaces the tests' subclass, whose shutdown() reaches into the server. */
class QuorumPeerTestBase$TestQPMain extends QuorumPeerMain {}
