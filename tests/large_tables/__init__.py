"""The parts of tests/size.py."""
