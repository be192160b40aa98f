-- Gitea. Its other tables stay unsharded.
CREATE SHARDING RULE FOR gitea.user HASH (id);
CREATE SHARDING RULE FOR gitea.repository HASH (owner_id);
CREATE SHARDING RULE FOR gitea.issue HASH (repo_id);
CREATE SHARDING RULE FOR gitea.comment HASH (issue_id);
