"""Authors and books. Table comments define the sharding; only Django enforces cross-shard foreign keys."""
from django.db import models


class Author(models.Model):
    name = models.CharField(max_length=50)

    class Meta:
        db_table_comment = "shard by hash(id)"


class Book(models.Model):
    author = models.ForeignKey(Author, on_delete=models.CASCADE, db_constraint=False)
    title = models.CharField(max_length=50)
    price = models.DecimalField(max_digits=8, decimal_places=2, default=1)
    at = models.DateTimeField(auto_now_add=True)

    class Meta:
        db_table_comment = "shard by hash(id)"
