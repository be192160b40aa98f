"""The load: the change stream's bank, a table of events, and the clients of both. All data stays bounded."""
import itertools
import random
from collections import deque
from functools import partial

from large_cluster import PASSWORD, query, report
from steady_state import prepared
from steady_state.churn import ConnectionChurn, SchemaChurn
from steady_state.clients import Client
from stream.bank import ACCOUNTS, BALANCE, CARDS, TOTALS, Writer, create_bank

TRANSFERS_RETAINED = 500
# Above online_ddl_rows_min on each shard, so that ALTER TABLE rebuilds the table online.
EVENTS = 30_000
SCHEMA = [
    "ALTER TABLE transfers MODIFY amount BIGINT",
    # Carries the effect of the deleted transfers on TOTALS.
    "INSERT INTO transfers VALUES (0, 0, 1, 0)",
    """CREATE TABLE events (id BIGINT AUTO_INCREMENT PRIMARY KEY, number INT NOT NULL, amount INT NOT NULL,
        UNIQUE KEY (number)) SHARD BY HASH (id)""",
    """CREATE PROCEDURE transfer(number INT, source INT, target INT, moved INT)
    BEGIN
        DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
        START TRANSACTION;
        UPDATE accounts SET balance = balance - moved WHERE id = source;
        UPDATE accounts SET balance = balance + moved WHERE id = target;
        INSERT INTO transfers VALUES (number, source, target, moved);
        COMMIT;
    END""",
    f"CREATE USER app IDENTIFIED BY '{PASSWORD}'",
    "GRANT ALL ON bank.* TO app",
]


class Ledger:
    """Compares old transfers with the acknowledged ones before it deletes them."""

    def __init__(self):
        self.acknowledged = []

    def call_transfer(self, client):
        number = next(Writer.ids)
        payer, payee = sorted(random.sample(range(ACCOUNTS), 2))
        query(client, f"CALL transfer({number}, {payer}, {payee}, {random.randint(1, 99)})")
        self.acknowledged.append(number)

    def delete_transfers(self, client):
        last = max(self.acknowledged, default=0) - TRANSFERS_RETAINED
        due = {number for number in self.acknowledged if number <= last}
        sql = f"SELECT id, (payee - payer) * amount FROM transfers WHERE id BETWEEN 1 AND {last}"
        effects = dict(query(client, sql))
        for number in due:
            self.acknowledged.remove(number)
        assert due <= effects.keys(), f"acknowledged transfers are lost: {sorted(due - effects.keys())}"
        if not effects:
            return
        query(client, "BEGIN")
        deleted = client.cursor().execute(f"DELETE FROM transfers WHERE id IN ({', '.join(map(str, effects))})")
        query(client, f"UPDATE transfers SET amount = amount + {sum(effects.values())} WHERE id = 0")
        # An earlier attempt that was in doubt may have committed meanwhile.
        query(client, "COMMIT" if deleted == len(effects) else "ROLLBACK")


class Events:
    """A queue with generated ids and a global index."""

    def __init__(self, client):
        self.acknowledged = deque(range(EVENTS))
        self.numbers = itertools.count(EVENTS)
        for first in range(0, EVENTS, 1_000):
            rows = ", ".join(f"({number}, 0)" for number in range(first, first + 1_000))
            query(client, f"INSERT INTO events (number, amount) VALUES {rows}")

    def insert_event(self, client):
        number = next(self.numbers)
        query(client, f"INSERT INTO events (number, amount) VALUES ({number}, 1)")
        self.acknowledged.append(number)

    def delete_event(self, client):
        number = self.acknowledged.popleft()
        deleted = client.cursor().execute(f"DELETE FROM events WHERE number = {number}")
        assert deleted == 1, f"the acknowledged event {number} is lost"


def read_account(client):
    assert len(query(client, f"SELECT balance FROM accounts WHERE id = {random.randrange(ACCOUNTS)}")) == 1


def read_with_new_digest(client):
    alias = f"balance_{random.getrandbits(48)}"
    assert len(query(client, f"SELECT balance AS {alias} FROM accounts WHERE id = {random.randrange(ACCOUNTS)}")) == 1


def execute_prepared(client):
    if not hasattr(client, "statement"):
        client.statement = prepared.prepare(client, "SELECT balance FROM accounts WHERE id = ?")
    assert prepared.count_rows(client, client.statement, random.randrange(ACCOUNTS)) == 1


def prepare_with_new_digest(client):
    statement = prepared.prepare(client, f"SELECT id AS id_{random.getrandbits(48)} FROM accounts WHERE id < ?")
    assert prepared.count_rows(client, statement, 10) == 10
    prepared.close(client, statement)


def join_cards(client):
    sql = "SELECT c.number, COUNT(*) FROM cards c JOIN transfers t ON t.payer = c.account GROUP BY c.number"
    query(client, f"{sql} ORDER BY 2 DESC LIMIT 5")


def rank_payees(client):
    sql = "SELECT payee, RANK() OVER (ORDER BY SUM(amount)) FROM transfers WHERE payer < 20 GROUP BY payee"
    assert query(client, sql)


def check_totals(connection):
    (totals,) = query(connection, TOTALS)
    assert totals == (ACCOUNTS * BALANCE, CARDS, 0), f"the totals on port {connection.port} are {totals}"


class Workload:
    def __init__(self, cluster, failures, interval_s):
        self.cluster = cluster
        self.client = partial(Client, failures)
        self.interval_s = interval_s
        self.ledger = Ledger()
        create_bank(cluster)
        with cluster.client() as client:
            for sql in SCHEMA:
                query(client, sql)
            self.events = Events(client)

    def log_in_for_reports(self, proxy):
        client = self.cluster.log_in(proxy)
        query(client, "SET shardwright_consistent_read = ON")
        return client

    def clients_of(self, proxy):
        log_in = partial(self.cluster.log_in, proxy)
        writer = Writer(self.cluster, proxy)
        writer.acknowledged = self.ledger.acknowledged
        transfers = [*[writer.transfer] * 5, self.ledger.call_transfer, writer.roll_back, writer.change_rate]
        events = [self.events.insert_event, self.events.delete_event]
        reads = [*[read_account, execute_prepared, read_with_new_digest] * 10, prepare_with_new_digest]
        reports = [check_totals, join_cards, rank_payees]
        return [
            self.client(f"transfers on {proxy}", transfers, 0.25, log_in),
            self.client(f"events on {proxy}", events, 0.5, log_in),
            self.client(f"reads on {proxy}", reads, 0.04, log_in),
            self.client(f"reports on {proxy}", reports, 2, partial(self.log_in_for_reports, proxy)),
            self.client(f"connection churn on {proxy}", ConnectionChurn(self.cluster, proxy).operations(), 0.3),
        ]

    def clients(self):
        cluster = self.cluster
        cards = Writer(cluster, "p0")
        schema = SchemaChurn(cluster)
        return [
            *(client for proxy in cluster.proxies for client in self.clients_of(proxy)),
            self.client("cards", [cards.move_card, cards.reissue_card], 1, partial(cluster.log_in, "p0")),
            self.client("old transfers", [self.ledger.delete_transfers], 3, partial(cluster.log_in, "p1")),
            self.client("consumer", [check_totals], 1, partial(cluster.connect_directly, "plain", "bank")),
            self.client("DDL", [schema.use_new_account, *[schema.create_and_drop] * 5], 20),
            self.client("online ALTER", [schema.alter_online], self.interval_s),
            self.client("monitoring", [self.scrape_metrics], 15),
        ]

    def scrape_metrics(self):
        for proxy in self.cluster.proxies:
            self.cluster.get(f"{proxy}-admin", "/metrics")

    def check_writes(self):
        with self.log_in_for_reports("p0") as client:
            for sql, acknowledged in [
                ("SELECT id FROM transfers", self.ledger.acknowledged),
                ("SELECT number FROM events", self.events.acknowledged),
            ]:
                lost = set(acknowledged) - {number for (number,) in query(client, sql)}
                assert not lost, f"`{sql}` lacks {len(lost)} rows, such as {sorted(lost)[:10]}"
            check_totals(client)
        report("the remaining acknowledged writes are there, and the balances match the transfers")
