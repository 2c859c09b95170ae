"""Exports the faulty networks and the history checker of the `chaos` scripts."""
from .script_helpers import modules_of

with modules_of("chaos"):
    import network
    from campaign import BOUND_SECONDS, TYPES
    from mesh import HostMesh, Mesh, ProxyMesh
    from rounds import Round

__all__ = ["BOUND_SECONDS", "TYPES", "HostMesh", "Mesh", "ProxyMesh", "Round", "network"]
