"""A Django application with sharded tables."""
