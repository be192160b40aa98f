-- MediaWiki. Its other tables stay unsharded.
CREATE SHARDING RULE FOR mediawiki.user HASH (user_id);
CREATE SHARDING RULE FOR mediawiki.page HASH (page_id);
CREATE SHARDING RULE FOR mediawiki.revision HASH (rev_page);
