package org.apache.zookeeper.server;

import java.nio.file.Path;

/** Replaces the parsed zoo.cfg of a standalone server with its path, so that the server under test is the one to judge it. */
public class ServerConfig {
    Path path;

    public void parse(String file) {
        path = Path.of(file);
    }
}
