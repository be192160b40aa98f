//! Errors for client commands and packets that violate the MySQL protocol or exceed its limits.

area! {
    "Client protocol": ProtocolError

    /// The command byte is not a known command, or belongs to another protocol version.
    UnknownCommand { byte: u8 } = ER_UNKNOWN_COM_ERROR, Mistake, No: "Unknown command {byte:#04x}";

    /// COM_SET_OPTION can only enable or disable multi-statements.
    UnknownOption = ER_UNKNOWN_COM_ERROR, Mistake, No: "Unknown option for COM_SET_OPTION";

    /// The packet ended before all fields of the command were read. The session stays open.
    Malformed = ER_MALFORMED_PACKET, Mistake, No: "Malformed communication packet";

    /// A packet has an unexpected sequence number. The proxy closes the connection.
    PacketsOutOfOrder { got: u8, expected: u8 } = ER_NET_PACKETS_OUT_OF_ORDER, Mistake, No:
        "Got packets out of order: sequence number {got}, expected {expected}";

    /// The limit is `proxy.max_allowed_packet_bytes`; a lower limit applies before authentication. The proxy
    /// closes the connection.
    PacketTooLarge { bytes: usize, max: usize } = ER_NET_PACKET_TOO_LARGE, Mistake, No:
        "Got a packet bigger than 'max_allowed_packet' bytes: at least {bytes} bytes, and the limit is {max}";

    /// Incoming statements use proxy memory until they have been executed. The proxy closes the connection.
    BuffersFull { bytes: usize, used: usize, max: usize } = ER_OUT_OF_RESOURCES, Unavailable, Later:
        "Out of buffer memory for a statement of at least {bytes} bytes: clients are using {used} of {max} \
         bytes (proxy.client_buffers_bytes); retry later, or send smaller statements";

    /// A compressed packet is corrupt or does not match its declared length. The proxy closes the connection.
    Uncompress { detail: String } = ER_NET_UNCOMPRESS_ERROR, Mistake, No:
        "Couldn't uncompress communication packet: {detail}";
}
