package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.ChildData;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.retry.RetryUntilElapsed;

/** The application: every worker follows a shared configuration, and one elected worker is active. */
public final class Worker implements AutoCloseable {
    final CuratorFramework client;
    private final CuratorCache cache;
    private final LeaderLatch latch;

    public Worker(String connect) throws Exception {
        client = CuratorFrameworkFactory.newClient(connect, new RetryUntilElapsed(60_000, 100));
        client.start();
        cache = CuratorCache.build(client, "/config");
        cache.start();
        latch = new LeaderLatch(client, "/election");
        latch.start();
    }

    public String config() {
        return cache.get("/config").map(ChildData::getData).map(data -> new String(data, UTF_8)).orElse("");
    }

    /** False while the worker is disconnected, because its session can expire without its knowledge. */
    public boolean isActive() {
        return latch.hasLeadership();
    }

    @Override
    public void close() throws IOException {
        if (latch.getState() == LeaderLatch.State.STARTED) {
            latch.close();
        }
        cache.close();
        client.close();
    }
}
