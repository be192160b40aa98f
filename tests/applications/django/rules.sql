-- Django's auth tables. A link table is stored with one of its two parents, and the server enforces that
-- foreign key. Django deletes dependent rows itself, so the other one need not be enforced.
CREATE SHARDING RULE FOR DATABASE django FOREIGN KEYS NOT ENFORCED;
CREATE SHARDING RULE FOR django.auth_user HASH (id);
CREATE SHARDING RULE FOR django.auth_group HASH (id);
CREATE SHARDING RULE FOR django.auth_permission HASH (id);
CREATE SHARDING RULE FOR django.auth_user_groups HASH (user_id);
CREATE SHARDING RULE FOR django.auth_user_user_permissions HASH (user_id);
CREATE SHARDING RULE FOR django.auth_group_permissions HASH (group_id);
