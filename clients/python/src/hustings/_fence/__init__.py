"""The implementation of `hustings.fence`."""
