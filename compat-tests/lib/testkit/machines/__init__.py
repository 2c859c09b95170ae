"""Hosts in network namespaces, with agents, databases and clients."""
