// A Curator queue whose znodes only the logged-in user may use.
//
//     Jobs HOSTS LOGIN PATH FIRST COUNT [take]     adds the jobs FIRST and so on; with `take` it then prints all jobs as it takes them

import java.util.List;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.ACLProvider;
import org.apache.curator.framework.recipes.queue.SimpleDistributedQueue;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.data.ACL;

public class Jobs {
    static class CreatorOnly implements ACLProvider {
        public List<ACL> getDefaultAcl() {
            return ZooDefs.Ids.CREATOR_ALL_ACL;
        }

        public List<ACL> getAclForPath(String path) {
            return getDefaultAcl();
        }
    }

    public static void main(String[] words) throws Exception {
        try (CuratorFramework client = CuratorFrameworkFactory.builder().connectString(words[0]).retryPolicy(new RetryNTimes(5, 500))
                .authorization("digest", words[1].getBytes()).aclProvider(new CreatorOnly()).ensembleTracker(false).build()) {
            client.start();
            SimpleDistributedQueue queue = new SimpleDistributedQueue(client, words[2]);
            int first = Integer.parseInt(words[3]);
            for (int job = first; job < first + Integer.parseInt(words[4]); job++) {
                queue.offer(Integer.toString(job).getBytes());
            }
            for (byte[] job; words.length > 5 && (job = queue.poll()) != null;) {
                System.out.println(new String(job));
            }
        }
    }
}
