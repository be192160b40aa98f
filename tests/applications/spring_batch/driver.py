"""Runs Spring Batch jobs, of which every tenth fails once and is restarted, and checks what they stored."""
import pathlib

import pymysql

from application import APPLICATIONS, HOST, PASSWORD, PORT, USER, run

JOBS = 50
ITEMS = range(1, 7)
PROGRAM = pathlib.Path(__file__).resolve().with_name("Jobs.java")
JDBC_URL = f"jdbc:mariadb://{HOST}:{PORT}/spring_batch"


def expect(sql, expected):
    with pymysql.connect(host=HOST, port=PORT, user=USER, password=PASSWORD, database="spring_batch") as c:
        cursor = c.cursor()
        cursor.execute(sql)
        rows = list(cursor.fetchall())
    assert rows == expected, f"{sql}: {rows}"


def executions():
    """Yields the job number, status and number of written items of each execution."""
    for job in range(JOBS):
        if job % 10 == 0:
            yield str(job), "FAILED", len(ITEMS) // 2
            yield str(job), "COMPLETED", len(ITEMS) // 2
        else:
            yield str(job), "COMPLETED", len(ITEMS)


run("java", "-cp", f"{APPLICATIONS}/spring_batch/*", PROGRAM, JDBC_URL, USER, PASSWORD, str(JOBS))
expect("SELECT * FROM result ORDER BY job, item", [(job, item) for job in range(JOBS) for item in ITEMS])
expect("SELECT COUNT(*) FROM BATCH_JOB_INSTANCE", [(JOBS,)])
expect(
    "SELECT PARAMETER_VALUE, e.STATUS, WRITE_COUNT FROM BATCH_JOB_EXECUTION e"
    " JOIN BATCH_JOB_EXECUTION_PARAMS USING (JOB_EXECUTION_ID)"
    " JOIN BATCH_STEP_EXECUTION USING (JOB_EXECUTION_ID)"
    " WHERE PARAMETER_NAME = 'number' ORDER BY e.JOB_EXECUTION_ID",
    list(executions()),
)
print("all fine")
