"""Prepared statements of the binary protocol, which PyMySQL lacks."""
import struct

from pymysql.constants import COMMAND, FIELD_TYPE


def read_until_eof(connection):
    return list(iter(lambda: not connection._read_packet().is_eof_packet(), False))


def prepare(connection, sql):
    """Returns the id of a query with one parameter."""
    connection._execute_command(COMMAND.COM_STMT_PREPARE, sql)
    (statement,) = struct.unpack_from("<I", connection._read_packet().get_all_data(), 1)
    for _ in ("parameters", "columns"):
        read_until_eof(connection)
    return statement


def count_rows(connection, statement, value):
    """Executes a query with an integer."""
    request = struct.pack("<IBIBBHq", statement, 0, 1, 0, 1, FIELD_TYPE.LONGLONG, value)
    connection._execute_command(COMMAND.COM_STMT_EXECUTE, request)
    read_until_eof(connection)
    return len(read_until_eof(connection))


def close(connection, statement):
    connection._execute_command(COMMAND.COM_STMT_CLOSE, struct.pack("<I", statement))
