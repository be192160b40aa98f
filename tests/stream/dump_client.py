"""A binlog consumer that verifies the checksum and the position of every event."""
import struct
import uuid
import zlib
from dataclasses import dataclass

from large_cluster import query

QUERY, ROTATE, FORMAT, XID, HEARTBEAT = 2, 4, 15, 16, 27
MARIADB_GTID = 162
DUMP, DUMP_GTID = 0x12, 0x1E
SERVER_ID = 7001
HEADER = struct.Struct("<IBIIIH")


@dataclass
class Event:
    kind: int
    end: int
    body: bytes


@dataclass
class Place:
    file: str
    offset: int
    gtids: str


def end_of(cluster, connection):
    if cluster.is_mysql:
        ((file, offset, *_, gtids),) = query(connection, "SHOW BINARY LOG STATUS")
    else:
        ((file, offset, *_),) = query(connection, "SHOW MASTER STATUS")
        ((gtids,),) = query(connection, "SELECT @@gtid_binlog_pos")
    return Place(file, offset, gtids)


def from_position(connection, file, offset, follow=False, capability=4):
    query(connection, f"SET @mariadb_slave_capability = '{capability}'")
    return events(connection, DUMP, struct.pack("<IHI", offset, not follow, SERVER_ID) + file.encode())


def after_gtids(connection, gtids):
    if ":" not in gtids:
        query(connection, f"SET @slave_connect_state = '{gtids}'")
        return from_position(connection, "", 4)
    server, numbers = gtids.split(":")
    known = struct.pack("<Q16sQQQ", 1, uuid.UUID(server).bytes, 1, 1, int(numbers.split("-")[-1]) + 1)
    return events(connection, DUMP_GTID, struct.pack("<HIIQI", 1, SERVER_ID, 0, 4, len(known)) + known)


def events(connection, command, request):
    """Yields the stored events and the heartbeats."""
    query(connection, "SET @master_binlog_checksum = @@global.binlog_checksum")
    query(connection, "SET @master_heartbeat_period = 100000000")
    connection._execute_command(command, request)
    offset = None
    while not (packet := connection._read_packet()).is_eof_packet():
        data = packet.get_all_data()[1:]
        _, kind, _, length, end, _ = HEADER.unpack_from(data)
        assert length == len(data) and data[-4:] == struct.pack("<I", zlib.crc32(data[:-4]))
        body = data[HEADER.size:-4]
        if kind == ROTATE:
            (offset,) = struct.unpack_from("<Q", body)
        elif kind != FORMAT or end:
            offset += 0 if kind == HEARTBEAT else length
            assert end == offset, f"an event of type {kind} ends at {end}, not at {offset}"
            yield Event(kind, end, body)
