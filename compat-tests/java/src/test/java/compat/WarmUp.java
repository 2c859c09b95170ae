package compat;

import org.apache.curator.framework.CuratorFramework;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Loads Curator, Netty, TLS and Kerberos before the first test, so that this time counts against no step limit and no short session. */
public final class WarmUp implements BeforeAllCallback {
    private boolean done;

    @Override
    public synchronized void beforeAll(ExtensionContext context) throws Exception {
        if (!done) {
            try (CuratorFramework client = Support.curator(Support.freshNamespace())) {
                client.create().forPath("/warm");
            }
            done = true;
        }
    }
}
