"""Exports the applications of the `products` script."""
from .script_helpers import modules_of

with modules_of("products"):
    import clickhouse
    import faults
    import hadoop
    import isolation
    import jvm
    import keeper_map

__all__ = ["clickhouse", "faults", "hadoop", "isolation", "jvm", "keeper_map"]
