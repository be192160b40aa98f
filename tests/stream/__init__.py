"""The parts of tests/change_stream.py."""
