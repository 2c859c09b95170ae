package compat;

import static compat.Support.bytes;
import static compat.Support.text;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.Collections;
import java.util.HashSet;
import java.util.Set;
import java.util.stream.Collectors;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs.Perms;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;
import org.junit.jupiter.api.Test;

/** Shows that the clients of these tests use the certificate and the SASL credentials of the profile. */
class IdentityTest {
    @Test
    void clientHasExactlyTheIdentitiesOfTheProfile() throws Exception {
        Set<Id> expected = new HashSet<>(Support.profileIdentities());
        expected.add(new Id("ip", "127.0.0.1"));
        try (ZooKeeper client = Support.connect()) {
            assertEquals(expected, client.whoAmI().stream().map(who -> new Id(who.getAuthScheme(), who.getUser())).collect(Collectors.toSet()));
            String root = Support.freshRoot(client);
            for (Id own : expected) {
                assertEquals("secret", text(client.getData(createFor(client, root, own), false, null)));
                String foreign = createFor(client, root, new Id(own.getScheme(), own.getId().replace("alice", "bob").replace("127", "10")));
                assertThrows(KeeperException.NoAuthException.class, () -> client.getData(foreign, false, null));
            }
        }
    }

    private static String createFor(ZooKeeper client, String root, Id reader) throws Exception {
        ACL acl = new ACL(Perms.READ, reader);
        return client.create(root + "/n-", bytes("secret"), Collections.singletonList(acl), CreateMode.PERSISTENT_SEQUENTIAL);
    }
}
