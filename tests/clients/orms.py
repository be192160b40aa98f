"""Typical SQLAlchemy and Django operations on sharded tables."""
import os

import pymysql

# Django expects mysqlclient; substitute PyMySQL.
pymysql.version_info = (2, 2, 1, "final", 0)
pymysql.install_as_MySQLdb()

import django
import sqlalchemy as sa
from django.conf import settings
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship, selectinload

PORT, USER, PASSWORD = int(os.environ["PORT"]), os.environ["DBUSER"], os.environ["PASSWORD"]


class Base(DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customer"
    __table_args__ = {"comment": "shard by hash(id)"}
    id: Mapped[int] = mapped_column(sa.BigInteger, primary_key=True)
    name: Mapped[str] = mapped_column(sa.String(50))
    orders: Mapped[list["Order"]] = relationship(back_populates="customer", cascade="all, delete-orphan")


class Order(Base):
    __tablename__ = "orders"
    __table_args__ = {"comment": "shard by hash(customer_id)"}
    id: Mapped[int] = mapped_column(sa.BigInteger, primary_key=True, autoincrement=True)
    customer_id: Mapped[int] = mapped_column(sa.ForeignKey(Customer.id), primary_key=True)
    price: Mapped[int]
    customer: Mapped[Customer] = relationship(back_populates="orders")


def with_sqlalchemy():
    url = sa.URL.create("mysql+pymysql", USER, PASSWORD, "127.0.0.1", PORT)
    with sa.create_engine(url).begin() as c:
        c.execute(sa.text("DROP DATABASE IF EXISTS alchemy"))
        c.execute(sa.text("CREATE DATABASE alchemy"))
    engine = sa.create_engine(url.set(database="alchemy"), pool_pre_ping=True)
    Base.metadata.create_all(engine)
    assert set(sa.inspect(engine).get_table_names()) == {"customer", "orders"}
    with Session(engine) as s:
        one = Customer(name="one", orders=[Order(price=n) for n in range(5)])
        s.add(one)
        s.flush()
        assert one.id and all(o.id for o in one.orders)
        s.add_all(Customer(name=f"c{n}") for n in range(50))
        s.commit()
        assert len({c.id for c in s.scalars(sa.select(Customer))}) == 51
        found = s.scalars(sa.select(Customer).where(Customer.id == one.id).options(selectinload(Customer.orders)))
        assert sorted(o.price for o in found.one().orders) == [0, 1, 2, 3, 4]
        sums = sa.select(Customer.name, sa.func.sum(Order.price)).join(Order).group_by(Customer.name)
        assert s.execute(sums).all() == [("one", 10)]
        page = s.scalars(sa.select(Customer.name).order_by(Customer.name.desc()).limit(2).offset(1)).all()
        assert page == ["c9", "c8"], page
        one.name = "first"
        with s.begin_nested() as inner:
            s.add(Customer(name="lost"))
            s.flush()
            inner.rollback()
        s.delete(one.orders[0])
        s.commit()
        assert s.scalar(sa.select(sa.func.count()).select_from(Order)) == 4
        assert s.scalar(sa.select(sa.func.count()).where(Customer.name.in_(["first", "lost"]))) == 1
        s.execute(sa.update(Customer).where(Customer.name.like("c1%")).values(name="many"))
        assert s.scalar(sa.select(sa.func.count(Customer.name.distinct()))) == 41
        s.delete(one)
        s.commit()
        assert s.scalar(sa.select(sa.func.count()).select_from(Order)) == 0
    Base.metadata.drop_all(engine)


def with_django():
    database = {"ENGINE": "django.db.backends.mysql", "HOST": "127.0.0.1", "PORT": PORT, "USER": USER, "PASSWORD": PASSWORD}
    settings.configure(
        DATABASES={"default": {**database, "NAME": "django"}},
        DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "shop"],
    )
    admin = pymysql.connect(host="127.0.0.1", port=PORT, user=USER, password=PASSWORD, autocommit=True).cursor()
    admin.execute("DROP DATABASE IF EXISTS django")
    admin.execute("CREATE DATABASE django")
    django.setup()
    from django.contrib.auth.models import Group, User
    from django.core.management import call_command
    from django.db import IntegrityError, models, transaction
    from shop.models import Author, Book

    # Users, groups and permissions: unsharded tables with foreign keys.
    call_command("migrate", run_syncdb=True, verbosity=0)
    user = User.objects.create_user("reader", password="secret")
    user.groups.add(Group.objects.create(name="readers"))
    assert User.objects.filter(groups__name="readers").get().check_password("secret")
    one = Author.objects.create(name="one")
    assert one.pk and Author.objects.get(pk=one.pk).name == "one"
    many = Author.objects.bulk_create(Author(name=f"a{n}") for n in range(40))
    assert len({a.pk for a in many} - {None}) == 40
    assert all(Author.objects.get(pk=a.pk).name == a.name for a in many[:5])
    Book.objects.bulk_create(Book(author=a, title=f"of {a.name}", price=n) for n, a in enumerate([one] + many))
    book, made = Book.objects.get_or_create(author=one, title="new")
    assert made and not Book.objects.get_or_create(author=one, title="new")[1]
    Book.objects.update_or_create(pk=book.pk, defaults={"price": 5})
    assert [b.author.name for b in Book.objects.select_related("author").filter(price__gt=38).order_by("price")] == ["a38", "a39"]
    counted = Author.objects.annotate(n=models.Count("book")).filter(n__gt=1)
    assert [(a.name, a.n) for a in counted] == [("one", 2)]
    assert Book.objects.aggregate(s=models.Sum("price"))["s"] == sum(range(41)) + 5
    assert list(Author.objects.order_by("-name").values_list("name", flat=True)[1:3]) == ["a9", "a8"]
    with transaction.atomic():
        try:
            with transaction.atomic():
                Author.objects.create(pk=one.pk, name="again")
            raise SystemExit("a duplicate went through")
        except IntegrityError:
            Author.objects.filter(pk=one.pk).update(name="first")
    assert Author.objects.filter(name__startswith="a").exclude(name="a1").count() == 39
    one.refresh_from_db()
    assert one.name == "first" and one.book_set.count() == 2
    one.delete()
    assert not Book.objects.filter(title="new").exists()
    assert Book.objects.dates("at", "year").count() == 1


with_sqlalchemy()
with_django()
print("all fine")
