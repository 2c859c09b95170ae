package compat;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.curator.x.discovery.details.JsonInstanceSerializer;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Loads Curator, Jackson, Netty, TLS and Kerberos first, so that this time counts against no step limit and no short session. */
public final class WarmUp implements BeforeAllCallback {
    private boolean done;

    @Override
    public synchronized void beforeAll(ExtensionContext context) throws Exception {
        if (!done) {
            done = true;
            JsonInstanceSerializer<String> json = new JsonInstanceSerializer<>(String.class);
            json.deserialize(json.serialize(ServiceInstance.<String>builder().name("warm").payload("up").build()));
            try (CuratorFramework client = Support.curator(Support.freshNamespace())) {
                assertTrue(client.blockUntilConnected(Support.HANG_SECONDS, TimeUnit.SECONDS), "no connection to " + Support.ADDRESS);
                client.create().forPath("/warm");
            }
        }
    }
}
