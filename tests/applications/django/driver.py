"""Migrates Django's bundled applications, and uses the auth tables through the ORM and the admin site."""
import pymysql

# Django expects mysqlclient; substitute PyMySQL.
pymysql.version_info = (2, 2, 1, "final", 0)
pymysql.install_as_MySQLdb()

import django
from django.conf import settings

from application import HOST, NAMES, PASSWORD, PORT, SECRET, USER, WORK

DATABASE = {"HOST": HOST, "PORT": PORT, "USER": USER, "PASSWORD": PASSWORD, "NAME": "django"}
PROCESSORS = [
    "django.template.context_processors.request",
    "django.contrib.auth.context_processors.auth",
    "django.contrib.messages.context_processors.messages",
]
settings.configure(
    SECRET_KEY=SECRET,
    ALLOWED_HOSTS=["testserver"],
    ROOT_URLCONF=__name__,
    STATIC_URL="/static/",
    DATABASES={"default": {"ENGINE": "django.db.backends.mysql", **DATABASE}},
    INSTALLED_APPS=[f"django.contrib.{a}" for a in ("admin", "auth", "contenttypes", "sessions", "messages")],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.contrib.messages.middleware.MessageMiddleware",
    ],
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "APP_DIRS": True,
            "OPTIONS": {"context_processors": PROCESSORS},
        }
    ],
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
)
django.setup()

from django.contrib import admin
from django.contrib.auth.models import Group, Permission, User
from django.core.management import call_command
from django.db import IntegrityError, transaction
from django.db.models import Count
from django.test import Client
from django.urls import path

urlpatterns = [path("admin/", admin.site.urls)]
browser = Client()


def submit(page, **form):
    response = browser.post(f"/admin/{page}/", form)
    assert response.status_code == 302, (page, response.content.decode())


def is_rejected(write):
    try:
        with transaction.atomic():
            write()
    except IntegrityError as error:
        return error.args[0]


def install():
    # Forwards, backwards and forwards again.
    call_command("migrate", verbosity=0)
    call_command("migrate", "auth", "zero", verbosity=0)
    call_command("migrate", verbosity=0)
    User.objects.create_superuser("boss", password=SECRET)
    submit("login", username="boss", password=SECRET)


def create():
    permissions = list(Permission.objects.values_list("pk", flat=True))
    for n, name in enumerate(NAMES):
        submit("auth/group/add", name=f"team of {name}", permissions=permissions[n : n + 3])
        submit("auth/user/add", username=name, password1=SECRET, password2=SECRET)
        user = User.objects.get(username=name)
        user.groups.add(*Group.objects.order_by("-pk")[:2])
        user.user_permissions.add(permissions[-1])
    assert "already exists" in browser.post("/admin/auth/group/add/", {"name": f"team of {NAMES[0]}"}).text
    for name in NAMES:
        assert is_rejected(lambda: User.objects.create(username=name.upper())) == 1062
    assert is_rejected(lambda: User.objects.filter(username=NAMES[0]).update(username=NAMES[1])) == 1062
    assert is_rejected(lambda: User.groups.through.objects.create(user_id=10**6, group_id=1)) == 1452
    Group.objects.bulk_create([Group(name=f"team of {NAMES[0]}"), Group(name="empty")], ignore_conflicts=True)
    assert Group.objects.count() == len(NAMES) + 1
    assert not User.objects.get_or_create(username=NAMES[0])[1]


def edit():
    user, group = User.objects.get(username=NAMES[5]), Group.objects.get(name=f"team of {NAMES[0]}")
    assert len(user.get_all_permissions()) == 5
    joined = {"date_joined_0": "2020-01-01", "date_joined_1": "00:00"}
    submit(f"auth/user/{user.pk}/change", username="renamed", is_active="on", groups=[group.pk], **joined)
    assert len(User.objects.get(username="renamed").get_all_permissions()) == 3
    assert Client().login(username="renamed", password=SECRET)
    assert not Client().login(username=NAMES[5], password=SECRET)
    User.objects.create_user(NAMES[5])
    upsert = [User(username=name, email=f"{name}@example.com") for name in NAMES[:4]]
    User.objects.bulk_create(upsert, update_conflicts=True, update_fields=["email"])
    assert User.objects.exclude(email="").count() == 4


def browse():
    assert [u.username for u in User.objects.order_by("username")[3:6]] == NAMES[2:5]
    largest = Group.objects.annotate(n=Count("user")).order_by("-n", "name").first()
    assert (largest.name, largest.n) == (f"team of {NAMES[0]}", 3)
    assert "renamed" in browser.get("/admin/").text
    assert "renamed" in browser.get(f"/admin/auth/user/?groups__id__exact={largest.pk}&q=ren").text
    assert "empty" in browser.get("/admin/auth/group/").text


def delete():
    user = User.objects.get(username=NAMES[0])
    submit(f"auth/user/{user.pk}/delete", post="yes")
    groups = list(Group.objects.order_by("pk").values_list("pk", flat=True)[:2])
    submit("auth/group", action="delete_selected", _selected_action=groups, post="yes")
    assert not User.groups.through.objects.filter(group_id__in=groups).exists()
    User.objects.create_user(NAMES[0])
    # Fixtures carry their ids.
    before = list(User.objects.order_by("pk").values_list("pk", "username"))
    call_command("dumpdata", "auth.user", "auth.group", output=WORK / "auth.json", verbosity=0)
    User.objects.all().delete()
    call_command("loaddata", WORK / "auth.json", verbosity=0)
    assert list(User.objects.order_by("pk").values_list("pk", "username")) == before


for step in install, create, edit, browse, delete:
    step()
print("all fine")
