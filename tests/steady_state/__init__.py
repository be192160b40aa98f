"""The parts of tests/endurance.py."""
