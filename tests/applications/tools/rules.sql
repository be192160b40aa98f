-- Tables with a global index, and with ids that are not the sharding key.
CREATE SHARDING RULE FOR tools.customer HASH (id);
CREATE SHARDING RULE FOR tools.purchase HASH (customer_id);
CREATE SHARDING RULE FOR tools.archive HASH (customer_id);
