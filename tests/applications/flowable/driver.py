"""Lets Flowable create its schema, and runs loan applications through it after a restart."""
import pathlib

from application import APPLICATIONS, HOST, INSTALL_ONLY, PASSWORD, PORT, USER, run

HERE = pathlib.Path(__file__).resolve().parent
JDBC_URL = f"jdbc:mysql://{HOST}:{PORT}/flowable?nullCatalogMeansCurrent=true"
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{APPLICATIONS}/flowable/*:{HERE}"]

run(*JAVA, HERE / "Loans.java", JDBC_URL, USER, PASSWORD, "install" if INSTALL_ONLY else "use")
print("all fine")
