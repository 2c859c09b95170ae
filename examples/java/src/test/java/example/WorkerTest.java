package example;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.awaitility.Awaitility.await;

import java.time.Duration;
import java.util.concurrent.Callable;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class WorkerTest {
    @RegisterExtension
    final Ensemble ensemble = new Ensemble();

    private Worker first;
    private Worker second;

    @BeforeEach
    void startActiveWorkerAndStandby() throws Exception {
        first = new Worker(ensemble.connect());
        first.client.create().forPath("/config", new byte[0]);
        eventually(first::isActive);
        second = new Worker(ensemble.connect());
        eventually(() -> first.client.getChildren().forPath("/election").size() == 2);
    }

    @AfterEach
    void stopWorkers() throws Exception {
        first.close();
        second.close();
    }

    @Test
    void configurationReachesEveryWorker() throws Exception {
        distribute("blue");
        distribute("green");
    }

    @Test
    void standbyTakesOverAfterSessionExpiry() throws Exception {
        ensemble.expire(first.client.getZookeeperClient().getZooKeeper().getSessionId());
        eventually(() -> second.isActive() && !first.isActive());
        // The first worker must restore its watch and its candidacy in a new session.
        distribute("blue");
        second.close();
        eventually(first::isActive);
    }

    @Test
    void workersSurviveAKilledLeader() throws Exception {
        ensemble.killLeader();
        distribute("blue");
        eventually(() -> first.isActive() != second.isActive());
    }

    private void distribute(String config) throws Exception {
        first.client.setData().forPath("/config", config.getBytes(UTF_8));
        eventually(() -> first.config().equals(config) && second.config().equals(config));
    }

    private static void eventually(Callable<Boolean> condition) {
        await().atMost(Duration.ofSeconds(60)).until(condition);
    }
}
