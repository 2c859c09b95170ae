package org.apache.zookeeper.server;

import compat.ServerProcess;
import java.io.IOException;

/** Replaces the class with which tests run a standalone server from a zoo.cfg, and starts a process instead. */
public class ZooKeeperServerMain {
    public void runFromConfig(ServerConfig config) throws IOException {
        if (new ServerProcess(config.path).waitForExit() == ServerProcess.EXIT_INVALID_CONFIGURATION) {
            throw new IllegalArgumentException("the server refused " + config.path);
        }
    }
}
