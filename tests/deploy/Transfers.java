// Transfers money between accounts through HikariCP until the file `stop` exists, and prints one line for each
// attempt. Exits with 1 if an open transaction broke or the balances are wrong.
//   Transfers JDBC_URL USER PASSWORD DIRECTORY

import com.zaxxer.hikari.HikariDataSource;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.concurrent.atomic.AtomicLong;

public class Transfers {
  static final int CLIENTS = 4;
  static final int ACCOUNTS_EACH = 16;
  static final AtomicLong committed = new AtomicLong();
  static final AtomicLong broken = new AtomicLong();
  static final HikariDataSource pool = new HikariDataSource();
  static Path directory;

  public static void main(String[] args) throws Exception {
    pool.setJdbcUrl(args[0]);
    pool.setUsername(args[1]);
    pool.setPassword(args[2]);
    pool.setMaximumPoolSize(CLIENTS);
    pool.setAutoCommit(false);
    directory = Path.of(args[3]);
    try (Connection connection = pool.getConnection(); Statement statement = connection.createStatement()) {
      for (int id = 0; id < CLIENTS * ACCOUNTS_EACH; id++) {
        statement.execute("INSERT INTO accounts VALUES (" + id + ", 0, 0)");
      }
      connection.commit();
    }
    List<Thread> clients = new ArrayList<>();
    for (int n = 0; n < CLIENTS; n++) {
      int client = n;
      clients.add(new Thread(() -> run(client)));
    }
    clients.forEach(Thread::start);
    for (Thread client : clients) client.join();
    try (Connection connection = pool.getConnection();
        ResultSet sums = connection.createStatement()
            .executeQuery("SELECT SUM(balance), SUM(debits) FROM accounts")) {
      sums.next();
      System.out.printf("%s committed, %s broken; the database has %d transfers and a total of %d%n",
          committed, broken, sums.getLong(2), sums.getLong(1));
      System.exit(broken.get() == 0 && sums.getLong(1) == 0 && sums.getLong(2) == committed.get() ? 0 : 1);
    }
  }

  // Each client has its own accounts, so that no error comes from a lock conflict.
  static void run(int client) {
    Random random = new Random(client);
    while (!Files.exists(directory.resolve("stop"))) {
      boolean isOpen = false;
      try (Connection connection = pool.getConnection(); Statement statement = connection.createStatement()) {
        int from = client * ACCOUNTS_EACH + random.nextInt(ACCOUNTS_EACH);
        int to = client * ACCOUNTS_EACH + random.nextInt(ACCOUNTS_EACH);
        statement.execute("UPDATE accounts SET balance = balance - 1, debits = debits + 1 WHERE id = " + from);
        isOpen = true;
        // Slow transactions outlast a proxy's shutdown delay.
        Thread.sleep(client < 2 && Files.exists(directory.resolve("slow")) ? 5000 : 100);
        statement.execute("UPDATE accounts SET balance = balance + 1 WHERE id = " + to);
        connection.commit();
        committed.incrementAndGet();
        System.out.println("committed");
        isOpen = false;
        Thread.sleep(200);
      } catch (SQLException | InterruptedException error) {
        String outcome = outcome(error, isOpen);
        if (outcome.equals("BROKEN")) broken.incrementAndGet();
        System.out.println(outcome + ": " + error.toString().replace('\n', ' '));
      }
    }
  }

  static String outcome(Exception error, boolean isOpen) {
    if (!(error instanceof SQLException e) || e.getSQLState() == null) return "BROKEN";
    // A version with other undo triggers replaces them, which takes a moment without open transactions.
    if (e.getErrorCode() == 1213 && e.getMessage().contains("could not set up the undo log")) return "rolled back";
    // A draining proxy closes a connection between transactions, and the pool may hand it out once more.
    boolean wasClosed = e.getSQLState().startsWith("08") && !(e instanceof java.sql.SQLTransientConnectionException);
    return wasClosed && !isOpen ? "reconnect" : "BROKEN";
  }
}
