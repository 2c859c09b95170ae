import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ZKClientConfig;

/** Attempts with ZooKeeper's Java client; foreign.py describes input and output. */
public class Attempts {
    public static void main(String[] arguments) throws Exception {
        ExecutorService pool = Executors.newFixedThreadPool(8);
        List<Future<String>> outcomes = new ArrayList<>();
        new BufferedReader(new InputStreamReader(System.in)).lines()
            .forEach(line -> outcomes.add(pool.submit(() -> attempt(line.split("\t")))));
        pool.shutdown();
        for (Future<String> outcome : outcomes) {
            System.out.println(outcome.get());
        }
        System.exit(0);
    }

    static String attempt(String[] fields) throws Exception {
        ZKClientConfig config = new ZKClientConfig();
        config.setProperty("zookeeper.client.secure", "true");
        config.setProperty("zookeeper.clientCnxnSocket", "org.apache.zookeeper.ClientCnxnSocketNetty");
        config.setProperty("zookeeper.ssl.trustStore.location", fields[1]);
        if (fields.length > 2) {
            config.setProperty("zookeeper.ssl.keyStore.location", fields[2]);
        }
        try (ZooKeeper client = new ZooKeeper(fields[0], 40_000, event -> { }, config)) {
            return client.getChildren("/", false).contains("zookeeper") ? "served" : "wrong";
        } catch (KeeperException.ConnectionLossException lost) {
            return "refused";
        }
    }
}
