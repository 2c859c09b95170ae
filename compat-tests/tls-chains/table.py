"""Chains and key stores, with what ZooKeeper 3.9.6 on Java 17 and Paddock make of them."""
import dataclasses

from .issuing import CA, Certificate, List

# The roles in which a chain is accepted.
BOTH = frozenset({"client", "server"})
CLIENT = frozenset({"client"})
SERVER = frozenset({"server"})
NEITHER = frozenset()


@dataclasses.dataclass
class Row:
    """`chain` begins with the root. The trust store has the certificate at `trusted`, and the peer sends those at `sent`."""

    outcome: frozenset
    chain: list[Certificate]
    # Only where it differs. docs/reference/tls.md lists these, and `migrate check` must stop on each.
    zookeeper: frozenset | None = None
    # Where ZooKeeper refuses it all the same.
    but_not: tuple[str, ...] = ()
    # Another difference: Paddock alone refuses it with TLS 1.2.
    needs_tls13: bool = False
    trusted: int | None = 0
    sent: tuple[int, ...] | None = None

    @property
    def differs(self):
        return bool(self.zookeeper) or self.needs_tls13


def ca(extensions="", **options):
    return Certificate(CA + extensions, **options)


def leaf(extensions="basicConstraints=CA:FALSE", **options):
    return Certificate(extensions, **options)


def limited(constraint):
    return ca(f"nameConstraints=critical,{constraint}")


def named(names, **options):
    return leaf(f"subjectAltName={names}", **options)


def pss(salt, digest="sha256"):
    return f"-{digest} -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:{salt}"


def scope(fields):
    return List(extensions=f"issuingDistributionPoint=critical,@scope\n[scope]\n{fields}")


ROOT = ca()
RSA_ROOT = ca(key="RSA")
PAST = (-48, -24)
FUTURE = (24, 48)
IN_DOMAIN = limited("permitted;DNS:orchard.test")
IN_ORGANISATION = limited("permitted;dirName:base\n[base]\nO=Orchard")
IN_NETWORK = limited("permitted;IP:10.0.0.0/255.0.0.0")
IN_MAIL = limited("permitted;email:orchard.test")
IN_URI = limited("permitted;URI:.orchard.test")
# RFC 5612 reserves this enterprise number for examples.
POLICY = "1.3.6.1.4.1.32473.1"
OTHER_POLICY = "1.3.6.1.4.1.32473.2"
REQUIRED = "policyConstraints=critical,requireExplicitPolicy:0"
NEEDS_POLICY = ca(f"certificatePolicies={POLICY}\n{REQUIRED}")
NO_MAPPING = ca(f"certificatePolicies={POLICY}\n{REQUIRED},inhibitPolicyMapping:0")
MAPPING = f"certificatePolicies={POLICY}\npolicyMappings=critical,{POLICY}:{OTHER_POLICY}"
LISTED = leaf(list=List())

KEYS_AND_HASHES = {
    "P-256": Row(BOTH, [ROOT, leaf()]),
    "P-384": Row(BOTH, [ROOT, leaf(key="P-384")]),
    "P-521": Row(BOTH, [ROOT, leaf(key="P-521")]),
    "Ed25519": Row(BOTH, [ca(key="Ed25519"), leaf(key="Ed25519")]),
    "RSA": Row(BOTH, [RSA_ROOT, leaf(key="RSA")]),
    "a key for PSS": Row(BOTH, [ROOT, leaf(key="RSA-PSS")], needs_tls13=True),
    "a key for PSS with one hash": Row(BOTH, [ROOT, leaf(key="RSA-PSS-384")], needs_tls13=True),
    "a CA with a key for PSS": Row(BOTH, [ca(key="RSA-PSS"), leaf()]),
    **{
        f"{curve} signs with {digest}": Row(BOTH, [ca(key=curve), leaf(signing=f"-{digest}")])
        for curve in ("P-256", "P-384", "P-521")
        for digest in ("sha256", "sha384", "sha512")
    },
    **{f"RSA signs with {digest}": Row(BOTH, [RSA_ROOT, leaf(signing=f"-{digest}")]) for digest in ("sha256", "sha384", "sha512")},
    **{f"PSS with the salt {salt}": Row(BOTH, [RSA_ROOT, leaf(signing=pss(salt))]) for salt in ("0", "20", "digest", "max")},
    "PSS with SHA-512": Row(BOTH, [RSA_ROOT, leaf(signing=pss("max", "sha512"))]),
    "a root that signed itself with SHA-1": Row(BOTH, [ca(key="RSA", signing="-sha1"), leaf()]),
    "MD5": Row(NEITHER, [RSA_ROOT, leaf(signing="-md5")]),
    "SHA-1": Row(NEITHER, [RSA_ROOT, leaf(signing="-sha1")], zookeeper=BOTH),
    "RSA with SHA-224": Row(NEITHER, [RSA_ROOT, leaf(signing="-sha224")], zookeeper=BOTH, but_not=("on the client port",)),
    "ECDSA with SHA-224": Row(NEITHER, [ROOT, leaf(signing="-sha224")], zookeeper=BOTH, but_not=("on the client port",)),
    "PSS with two hashes": Row(NEITHER, [RSA_ROOT, leaf(signing=pss(32) + " -sigopt rsa_mgf1_md:sha384")], zookeeper=BOTH),
    "RSA with 1024 bits": Row(NEITHER, [ROOT, leaf(key="RSA-1024")], zookeeper=BOTH),
    "a CA with 1024 bits": Row(NEITHER, [ca(key="RSA-1024"), leaf()], zookeeper=BOTH),
    "a CA with Ed448": Row(NEITHER, [ROOT, ca(key="Ed448"), leaf()], zookeeper=BOTH),
}
PATHS = {
    "three CAs": Row(BOTH, [ROOT, ca(), ca(), leaf()]),
    "CAs out of order": Row(BOTH, [ROOT, ca(), ca(), leaf()], sent=(3, 1, 0, 2)),
    "a missing CA": Row(NEITHER, [ROOT, ca(), leaf()], sent=(2,)),
    "an unknown root": Row(NEITHER, [ca(subject="/CN=unknown"), leaf()], trusted=None),
    "a trusted issuing CA": Row(BOTH, [ca(subject="/CN=above"), ca(), leaf()], trusted=1),
    "a forged signature": Row(NEITHER, [ROOT, leaf(is_forged=True)]),
    "a forged CA": Row(NEITHER, [ROOT, ca(is_forged=True), leaf()]),
    "version 1": Row(BOTH, [Certificate(), Certificate()]),
    "an issuer of version 1": Row(NEITHER, [ROOT, Certificate(), leaf()]),
    "a trusted issuer of version 1": Row(NEITHER, [ca(subject="/CN=above"), Certificate(), leaf()], trusted=1, zookeeper=BOTH),
    "a CA as peer": Row(BOTH, [ROOT, ca("keyUsage=digitalSignature,keyCertSign")]),
    "a peer as issuer": Row(NEITHER, [ROOT, leaf(), leaf()]),
    "a trusted peer as issuer": Row(NEITHER, [leaf(), leaf()]),
    "a CA without keyCertSign": Row(NEITHER, [ROOT, ca("keyUsage=cRLSign"), leaf()]),
    "within the path length": Row(BOTH, [ROOT, Certificate("basicConstraints=CA:TRUE,pathlen:1"), ca(), leaf()]),
    "beyond the path length": Row(NEITHER, [ROOT, Certificate("basicConstraints=CA:TRUE,pathlen:0"), ca(), leaf()]),
    "beyond the path length of the root": Row(BOTH, [Certificate("basicConstraints=CA:TRUE,pathlen:0"), ca(), leaf()]),
    "an unknown extension": Row(BOTH, [ROOT, leaf(f"{POLICY}=ASN1:NULL")]),
    "an unknown critical extension": Row(NEITHER, [ROOT, leaf(f"{POLICY}=critical,ASN1:NULL")]),
    "an unknown critical extension of a CA": Row(NEITHER, [ROOT, ca(f"{POLICY}=critical,ASN1:NULL"), leaf()]),
}
DATES = {
    "expired": Row(NEITHER, [ROOT, leaf(valid=PAST)]),
    "not valid yet": Row(NEITHER, [ROOT, leaf(valid=FUTURE)]),
    "an expired CA": Row(NEITHER, [ROOT, ca(valid=PAST), leaf()]),
    "an expired root": Row(BOTH, [ca(valid=PAST), leaf()]),
    "itself trusted": Row(BOTH, [leaf(subject="/CN=itself")]),
    "itself trusted, and expired": Row(BOTH, [leaf(valid=PAST)]),
    "itself trusted, and not valid yet": Row(BOTH, [leaf(valid=FUTURE)]),
    "itself trusted, expired and from a CA": Row(BOTH, [ca(subject="/CN=above"), leaf(valid=PAST)], trusted=1),
    "itself trusted, and for mail": Row(BOTH, [leaf("extendedKeyUsage=emailProtection")]),
}
USAGES = {
    "serverAuth": Row(SERVER, [ROOT, leaf("extendedKeyUsage=serverAuth")]),
    "clientAuth": Row(CLIENT, [ROOT, leaf("extendedKeyUsage=critical,clientAuth")]),
    "any usage": Row(BOTH, [ROOT, leaf("extendedKeyUsage=anyExtendedKeyUsage")]),
    "for mail": Row(NEITHER, [ROOT, leaf("extendedKeyUsage=emailProtection")]),
    "without digitalSignature": Row(NEITHER, [ROOT, leaf("keyUsage=keyEncipherment", key="RSA")]),
    "Netscape's server": Row(SERVER, [ROOT, leaf("nsCertType=server")]),
    "Netscape's client": Row(CLIENT, [ROOT, leaf("nsCertType=client")]),
    "a CA for any usage": Row(BOTH, [ROOT, ca("extendedKeyUsage=anyExtendedKeyUsage"), leaf()]),
    "a CA for serverAuth": Row(BOTH, [ROOT, ca("extendedKeyUsage=critical,serverAuth"), leaf()]),
}
NAME_CONSTRAINTS = {
    "in the domain": Row(BOTH, [ROOT, IN_DOMAIN, named("DNS:zk1.Orchard.test,IP:127.0.0.1")]),
    "one name outside the domain": Row(NEITHER, [ROOT, IN_DOMAIN, named("DNS:zk1.orchard.test,DNS:zk1.myorchard.test")]),
    "a common name outside the domain": Row(NEITHER, [ROOT, IN_DOMAIN, leaf(subject="/CN=zk1.grove.test")]),
    "a person below a domain": Row(BOTH, [ROOT, IN_DOMAIN, leaf(subject="/CN=Marta Reyes")]),
    "outside the domain, two levels down": Row(NEITHER, [ROOT, IN_DOMAIN, ca(), named("DNS:zk1.grove.test")]),
    "an excluded domain": Row(NEITHER, [ROOT, limited("excluded;DNS:grove.test"), named("DNS:zk1.grove.test")]),
    "a user below a root for a domain": Row(BOTH, [IN_DOMAIN, leaf(subject="/CN=marta")]),
    "outside the domain of the root": Row(NEITHER, [IN_DOMAIN, named("DNS:zk1.grove.test")], zookeeper=BOTH),
    "in the organisation": Row(BOTH, [ROOT, IN_ORGANISATION, leaf(subject="/O=ORCHARD/OU=Dev/CN=marta")]),
    "outside the organisation": Row(NEITHER, [ROOT, IN_ORGANISATION, leaf(subject="/O=Grove/CN=marta")]),
    "the organisation in second place": Row(NEITHER, [ROOT, IN_ORGANISATION, leaf(subject="/C=DE/O=Orchard/CN=marta")]),
    "an excluded organisation": Row(NEITHER, [ROOT, limited("excluded;dirName:base\n[base]\nO=Orchard"), leaf()]),
    "in the organisation of the root": Row(BOTH, [IN_ORGANISATION, leaf()]),
    "in the network": Row(BOTH, [ROOT, IN_NETWORK, named("IP:10.1.2.3")]),
    "outside the network": Row(NEITHER, [ROOT, IN_NETWORK, named("IP:11.1.2.3")]),
    "IPv6 below a network of IPv4": Row(NEITHER, [ROOT, IN_NETWORK, named("IP:::1")]),
    "mail in the domain": Row(BOTH, [ROOT, IN_MAIL, named("email:marta@orchard.test")]),
    "mail outside the domain": Row(NEITHER, [ROOT, IN_MAIL, named("email:marta@grove.test")]),
    "mail of the subject in the domain": Row(BOTH, [ROOT, IN_MAIL, leaf(subject="/CN=marta/emailAddress=marta@orchard.test")]),
    "mail of the subject outside the domain": Row(NEITHER, [ROOT, IN_MAIL, leaf(subject="/CN=marta/emailAddress=marta@grove.test")]),
    "a URI in the domain": Row(BOTH, [ROOT, IN_URI, named("URI:spiffe://prod.orchard.test/zk")]),
    "a URI outside the domain": Row(NEITHER, [ROOT, IN_URI, named("URI:spiffe://prod.grove.test/.orchard.test")]),
}
POLICIES = {
    "a critical policy": Row(BOTH, [ROOT, ca(f"certificatePolicies=critical,{POLICY}"), leaf(f"certificatePolicies=critical,{POLICY}")]),
    "a critical policy with a notice": Row(
        NEITHER, [ROOT, leaf(f"certificatePolicies=critical,@policy\n[policy]\npolicyIdentifier={POLICY}\nCPS=http://orchard.test/")]
    ),
    "no mapping allowed": Row(BOTH, [ROOT, ca(f"certificatePolicies={POLICY}\npolicyConstraints=critical,inhibitPolicyMapping:0"), leaf()]),
    "the required policy": Row(BOTH, [ROOT, NEEDS_POLICY, leaf(f"certificatePolicies={POLICY}")]),
    "without the required policy": Row(NEITHER, [ROOT, NEEDS_POLICY, leaf()]),
    "another than the required policy": Row(NEITHER, [ROOT, NEEDS_POLICY, leaf(f"certificatePolicies={OTHER_POLICY}")]),
    "any policy": Row(BOTH, [ROOT, NEEDS_POLICY, leaf("certificatePolicies=anyPolicy")]),
    "any policy, inhibited": Row(
        NEITHER, [ROOT, ca(f"certificatePolicies={POLICY}\n{REQUIRED}\ninhibitAnyPolicy=critical,0"), leaf("certificatePolicies=anyPolicy")]
    ),
    "a policy that is required further down": Row(BOTH, [ROOT, ca("policyConstraints=critical,requireExplicitPolicy:2"), leaf()]),
    "a policy that is required of the peer": Row(NEITHER, [ROOT, ca("policyConstraints=critical,requireExplicitPolicy:2"), ca(), leaf()]),
    "a mapped policy": Row(BOTH, [ROOT, NEEDS_POLICY, ca(MAPPING), leaf(f"certificatePolicies={OTHER_POLICY}")]),
    "a policy that was mapped away": Row(NEITHER, [ROOT, NEEDS_POLICY, ca(MAPPING), leaf(f"certificatePolicies={POLICY}")]),
    "a mapping that is inhibited": Row(NEITHER, [ROOT, NO_MAPPING, ca(MAPPING), leaf(f"certificatePolicies={OTHER_POLICY}")]),
}
CHAINS = KEYS_AND_HASHES | PATHS | DATES | USAGES | NAME_CONSTRAINTS | POLICIES

# With crl=true.
REVOCATIONS = {
    "not on the list": Row(BOTH, [ROOT, LISTED]),
    "on the list": Row(NEITHER, [ROOT, leaf(list=List(revokes=True))]),
    "not on the list in a file": Row(BOTH, [ROOT, leaf(list=List(scheme="file"))]),
    "on the list in a file": Row(NEITHER, [ROOT, leaf(list=List(scheme="file", revokes=True))]),
    "a list with SHA-1": Row(BOTH, [RSA_ROOT, leaf(list=List(digest="sha1"))]),
    "a list for each level": Row(BOTH, [ROOT, ca(list=List()), LISTED]),
    "a revoked CA": Row(NEITHER, [ROOT, ca(list=List(revokes=True)), LISTED]),
    "a CA without a distribution point": Row(NEITHER, [ROOT, ca(), LISTED]),
    "no distribution point": Row(NEITHER, [ROOT, leaf()]),
    "itself trusted, without a distribution point": Row(BOTH, [leaf()]),
    "a missing list": Row(NEITHER, [ROOT, leaf(list=List(is_missing=True))]),
    "a forged list": Row(NEITHER, [ROOT, leaf(list=List(is_forged=True))]),
    "an overdue list": Row(NEITHER, [ROOT, leaf(list=List(issued=-3, due=-2))]),
    "a list from the future": Row(NEITHER, [ROOT, leaf(list=List(issued=2))]),
    "a CA without cRLSign": Row(NEITHER, [ROOT, ca("keyUsage=keyCertSign", list=List()), LISTED]),
    "a list for this point": Row(BOTH, [ROOT, leaf(list=scope("fullname=URI:$URL\nonlyuser=TRUE"))]),
    "a list for another point": Row(NEITHER, [ROOT, leaf(list=scope("fullname=URI:$URL.other"))]),
    "a list for CAs": Row(NEITHER, [ROOT, leaf(list=scope("onlyCA=TRUE"))]),
    "a list for one reason": Row(NEITHER, [ROOT, leaf(list=scope("onlysomereasons=keyCompromise"))]),
    "a list with an unknown critical extension": Row(NEITHER, [ROOT, leaf(list=List(extensions=f"{POLICY}=critical,ASN1:NULL"))]),
}


@dataclasses.dataclass
class Store:
    """A server's own PKCS#12 store. ZooKeeper serves with each; where Paddock does not, `migrate check` must stop."""

    own: Certificate
    export: str = ""
    is_served: bool = True


STORES = {
    **{key: Store(leaf(key=key)) for key in ("P-256", "P-384", "P-521", "Ed25519", "RSA", "RSA-PSS", "RSA-PSS-384")},
    "expired": Store(leaf(valid=PAST)),
    "3DES": Store(leaf(subject="/CN=3DES"), "-keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1"),
    "a MAC with SHA-224": Store(leaf(subject="/CN=SHA-224"), "-macalg sha224"),
    "RC2": Store(leaf(subject="/CN=RC2"), "-legacy"),
    "RC4": Store(leaf(subject="/CN=RC4"), "-legacy -certpbe PBE-SHA1-RC4-128", is_served=False),
    "RSA-1024": Store(leaf(key="RSA-1024"), is_served=False),
}
