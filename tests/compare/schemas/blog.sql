-- A typical framework blog schema: AUTO_INCREMENT ids, every table sharded, most by site.

CREATE TABLE users (id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT, site INT NOT NULL, login VARCHAR(60) NOT NULL, shown VARCHAR(80) NOT NULL DEFAULT '',
  joined DATETIME NOT NULL, PRIMARY KEY (site, id), KEY (id), UNIQUE KEY login (site, login)) COMMENT 'shard by hash(site)';
CREATE TABLE posts (id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT, site INT NOT NULL, author BIGINT UNSIGNED NOT NULL, title TEXT NOT NULL, body LONGTEXT NOT NULL,
  state VARCHAR(20) NOT NULL DEFAULT 'publish', kind VARCHAR(20) NOT NULL DEFAULT 'post', made DATETIME NOT NULL, comments INT NOT NULL DEFAULT 0,
  PRIMARY KEY (site, id), KEY (id), KEY kind_state (kind, state, made, id)) COMMENT 'shard by hash(site)';
CREATE TABLE comments (id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT, site INT NOT NULL, post BIGINT UNSIGNED NOT NULL, who TINYTEXT NOT NULL, text TEXT NOT NULL,
  approved VARCHAR(20) NOT NULL DEFAULT '1', parent BIGINT UNSIGNED NOT NULL DEFAULT 0, PRIMARY KEY (site, id), KEY (id), KEY (post)) COMMENT 'shard by hash(site)';
CREATE TABLE terms (id INT NOT NULL AUTO_INCREMENT PRIMARY KEY, name VARCHAR(60) NOT NULL, slug VARCHAR(60) NOT NULL, uses INT NOT NULL DEFAULT 0)
  COMMENT 'shard by hash(id)';
CREATE TABLE post_terms (site INT NOT NULL, post BIGINT UNSIGNED NOT NULL, term INT NOT NULL, PRIMARY KEY (site, post, term)) COMMENT 'shard by hash(site)';
CREATE TABLE options (site INT NOT NULL, name VARCHAR(60) NOT NULL, value LONGTEXT, PRIMARY KEY (site, name)) COMMENT 'shard by hash(site)';
CREATE TABLE sites (id INT NOT NULL AUTO_INCREMENT PRIMARY KEY, domain VARCHAR(80) NOT NULL, posts INT NOT NULL DEFAULT 0) COMMENT 'shard by hash(id)';
CREATE TABLE post_meta (id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY, post BIGINT UNSIGNED NOT NULL, name VARCHAR(60), value LONGTEXT, KEY (post))
  COMMENT 'shard by hash(id)';
CREATE TABLE user_meta (id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY, user BIGINT UNSIGNED NOT NULL, name VARCHAR(60), value LONGTEXT, KEY (user))
  COMMENT 'shard by hash(id)';
CREATE TABLE media (id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY, post BIGINT UNSIGNED, file VARCHAR(200) NOT NULL, bytes INT NOT NULL)
  COMMENT 'shard by hash(id)';
CREATE TABLE revisions (id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY, site INT NOT NULL, post BIGINT UNSIGNED NOT NULL, body LONGTEXT NOT NULL,
  KEY (site, post)) COMMENT 'shard by hash(site)';
CREATE TABLE subscribers (email VARCHAR(80) NOT NULL, site INT NOT NULL, mails INT NOT NULL DEFAULT 0, PRIMARY KEY (email, site)) COMMENT 'shard by hash(email)';

INSERT INTO sites SELECT seq, CONCAT('blog', seq, '.example'), 0 FROM seq_1_to_7;
INSERT INTO post_meta SELECT seq, 1 + seq * 11 MOD 150, ELT(1 + seq MOD 3, 'views', 'color', 'lock'), seq * 13 MOD 97 FROM seq_1_to_200;
INSERT INTO user_meta SELECT seq, 1 + seq MOD 40, IF(seq > 40, 'theme', 'role'), ELT(1 + seq MOD 3, 'editor', 'author', 'dark') FROM seq_1_to_80;
INSERT INTO media SELECT seq, IF(seq MOD 5 = 0, NULL, seq * 3), CONCAT('image', seq, '.png'), seq * 1000 FROM seq_1_to_40;
INSERT INTO subscribers SELECT CONCAT('reader', seq MOD 11, '@example.org'), 1 + seq MOD 7, 0 FROM seq_1_to_50;
INSERT INTO terms SELECT seq, CONCAT('Term ', seq), CONCAT('term-', seq), 0 FROM seq_1_to_8;
INSERT INTO users SELECT seq, 1 + seq MOD 7, CONCAT('user', seq), CONCAT('User ', seq), '2025-01-01' + INTERVAL seq DAY FROM seq_1_to_40;
INSERT INTO posts SELECT seq, 1 + seq MOD 7, 1 + seq MOD 40, CONCAT(ELT(1 + seq MOD 4, 'Hello ', 'News of ', 'About ', 'Re: '), seq), REPEAT(CONCAT('word', seq MOD 9, ' '), 5),
  ELT(1 + seq MOD 5, 'publish', 'publish', 'draft', 'publish', 'private'), IF(seq MOD 6 = 0, 'page', 'post'), '2026-01-01' + INTERVAL CRC32(CONCAT('p', seq)) MOD 9000000 SECOND, 0 FROM seq_1_to_150;
INSERT INTO comments SELECT c.seq, 1 + p.seq MOD 7, p.seq, CONCAT('visitor ', c.seq MOD 5), CONCAT('a comment ', c.seq), IF(c.seq MOD 8 = 0, 'spam', '1'), 0
  FROM seq_1_to_300 c JOIN seq_1_to_150 p ON p.seq = 1 + c.seq * 7 MOD 150;
INSERT INTO post_terms SELECT 1 + p.seq MOD 7, p.seq, t.seq FROM seq_1_to_150 p, seq_1_to_8 t WHERE CRC32(CONCAT(p.seq, 't', t.seq)) MOD 4 = 0;
INSERT INTO options SELECT s.seq, CONCAT('option', o.seq), o.seq * s.seq FROM seq_1_to_7 s, seq_1_to_5 o;

SELECT {{ // SQL_CALC_FOUND_ROWS }} p.id, p.title FROM posts p WHERE {{1 = 1 // p.site = 3 // p.site IN (2, 5)}} AND p.kind = {{'post' // 'page'}} AND p.state {{= 'publish' // IN ('publish', 'private')}} ORDER BY p.made DESC, p.id {{LIMIT 0, 10 // LIMIT 10, 10 // LIMIT 3}};
SELECT p.id, p.title FROM posts p WHERE {{p.site = 4 // p.site > 0}} AND (p.title LIKE {{'%news%' // '%1%'}} OR p.body LIKE {{'%word3%' // '%nothing%'}}) ORDER BY p.title LIKE '%news%' DESC, p.made DESC, p.id LIMIT {{0, 5 // 5, 5}};
SELECT p.id, u.shown, {{COUNT(c.id) // MAX(c.id) // SUM(c.approved = '1')}} AS x FROM posts p JOIN users u ON u.site = p.site AND u.id = p.author {{JOIN // LEFT JOIN}} comments c ON c.site = p.site AND c.post = p.id {{ // WHERE p.site = 2 // WHERE p.state = 'publish'}} GROUP BY p.id, u.shown ORDER BY p.id {{ // LIMIT 8}};
SELECT t.name, COUNT(*) AS n FROM terms t JOIN post_terms r ON r.term = t.id {{ // JOIN posts p ON p.site = r.site AND p.id = r.post AND p.state = 'publish'}} {{ // WHERE r.site = 6}} GROUP BY t.name {{ORDER BY n DESC, t.name // HAVING n > 30 ORDER BY t.name // ORDER BY t.name LIMIT 3}};
SELECT DISTINCT p.id FROM posts p {{JOIN // LEFT JOIN}} post_terms r ON r.site = p.site AND r.post = p.id WHERE {{r.term = 3 // r.term IN (1, 2) // r.term IS NULL // p.site = 5}} ORDER BY p.id {{ // DESC LIMIT 4}};
SELECT YEAR(made) AS y, MONTH(made) AS m, COUNT(id) AS posts FROM posts WHERE kind = 'post' {{ // AND site = 1}} GROUP BY YEAR(made), MONTH(made) ORDER BY {{y DESC, m DESC // posts, m}};
SELECT {{* // id, login}} FROM users WHERE {{login = 'user7' // id = 12 // site = 3 AND login = 'user9' // site = 3 AND id = 9 // login LIKE 'user1%' // joined > '2025-02-01'}} ORDER BY id;
SELECT name, value FROM options WHERE site = {{1 // 4 // 9}} {{ // AND name = 'option2' // AND name IN ('option1', 'option5')}} ORDER BY name;
SELECT id, who, text FROM comments WHERE {{approved = '1' // approved = 'spam' // post = 8 // site = 2 AND post = 8}} ORDER BY id {{DESC LIMIT 5 // LIMIT 100, 20 // }};
SELECT approved, COUNT(*) AS total FROM comments {{ // WHERE site = 3}} GROUP BY approved {{ // ORDER BY total}};
SELECT state, kind, COUNT(*) AS n FROM posts {{ // WHERE author = 5 // WHERE site = 2 AND author <> 9}} GROUP BY state, kind {{ORDER BY state, kind // ORDER BY n DESC, state, kind}};
SELECT p.id, p.title, (SELECT COUNT(*) FROM comments c WHERE c.site = p.site AND c.post = p.id {{ // AND c.approved = '1'}}) AS n FROM posts p {{ // WHERE p.site = 7}} ORDER BY n DESC, p.id LIMIT {{5 // 4, 4}};
SELECT p.id, {{ROW_NUMBER() // DENSE_RANK() // SUM(p.id)}} OVER (PARTITION BY p.site {{ // , p.state}} ORDER BY p.made, p.id) AS x FROM posts p {{ // WHERE p.kind = 'page'}} ORDER BY {{x, p.id // p.id // x DESC, p.id LIMIT 9}};
SELECT p.id, p.title FROM posts p WHERE {{EXISTS // NOT EXISTS}} (SELECT 1 FROM comments c WHERE c.site = p.site AND c.post = p.id {{ // AND c.approved = 'spam' // AND c.id > p.id + 60}}) ORDER BY p.id {{ // LIMIT 5, 5}};
SELECT u.login, d.n, d.x FROM users u {{JOIN // LEFT JOIN}} (SELECT site, author, COUNT(*) AS n, {{MAX(made) // GROUP_CONCAT(id ORDER BY id) // COUNT(DISTINCT state)}} AS x FROM posts GROUP BY site, author) d ON d.site = u.site AND d.author = u.id {{ORDER BY u.id // WHERE d.n > 1 ORDER BY d.n DESC, u.id}};
WITH d AS (SELECT site, post, COUNT(*) AS n FROM comments {{ // WHERE approved = '1'}} GROUP BY site, post) SELECT p.id, p.title, d.n FROM posts p JOIN d ON d.site = p.site AND d.post = p.id {{ORDER BY d.n DESC, p.id LIMIT 6 // ORDER BY p.id}};
SELECT * FROM (SELECT site, id, made, ROW_NUMBER() OVER (PARTITION BY site ORDER BY made DESC, id) AS rn FROM posts) d WHERE rn <= {{1 // 3}} ORDER BY {{site, rn // made, id}};
SELECT {{AVG(n) // SUM(n) // MAX(n), COUNT(*)}} FROM (SELECT site, {{COUNT(*) // COUNT(DISTINCT author)}} AS n FROM posts GROUP BY site) d;
SELECT site, {{GROUP_CONCAT(DISTINCT state ORDER BY state) // STDDEV(id) // COUNT(DISTINCT author), COUNT(DISTINCT state)}} AS x FROM posts GROUP BY site {{ // HAVING COUNT(*) > 21}} ORDER BY {{site // x, site // COUNT(*) DESC, site LIMIT 3}};
SELECT id, login FROM users WHERE (site, id) {{IN // NOT IN}} (SELECT site, author FROM posts {{ // WHERE state = 'draft'}}) ORDER BY id;
SELECT SQL_CALC_FOUND_ROWS p.id FROM posts p JOIN post_meta m ON m.post = p.id WHERE m.name = {{'views' // 'color'}} {{ // AND p.site = 3}} GROUP BY p.id, m.value ORDER BY m.value + 0 DESC, p.id, m.value LIMIT 5;
SELECT s.domain, u.login, m.value FROM sites s JOIN users u ON u.site = s.id JOIN user_meta m ON m.user = u.id AND m.name = 'role' {{ // WHERE m.value = 'editor' // WHERE s.id = 2}} ORDER BY u.id;
SELECT DATE_FORMAT(made, {{'%Y-%m' // '%Y-%m-%d' // '%M'}}) AS d, COUNT(*) FROM posts GROUP BY d ORDER BY d {{ // DESC LIMIT 3}};
SELECT m.file, p.title FROM media m {{JOIN // LEFT JOIN}} posts p ON p.id = m.post ORDER BY m.bytes DESC {{ // LIMIT 5, 5}};

-- EDITS
-- A user creates a site and signs up.
INSERT INTO sites (domain) VALUES ('new$n.example');
INSERT INTO users (site, login, shown, joined) VALUES ($n, 'writer$n', 'Writer $n', '2026-05-0$n');
SET @user = LAST_INSERT_ID();
INSERT INTO user_meta (user, name, value) VALUES (@user, 'role', 'author'), (@user, 'theme', 'light');
INSERT INTO options VALUES ($n, 'option2', 'changed'), ($m, 'motto', 'new') ON DUPLICATE KEY UPDATE value = VALUES(value);
-- A post is created, tagged, edited and published.
BEGIN;
INSERT INTO posts (site, author, title, body, state, made) VALUES ($n, @user, 'Draft $n', 'first words', 'draft', '2026-05-0$n 12:00:00');
SET @post = LAST_INSERT_ID();
INSERT INTO terms (name, slug) VALUES ('Tag $n', 'tag-$n');
INSERT INTO post_terms VALUES ($n, @post, LAST_INSERT_ID()), ($n, @post, 2);
INSERT INTO post_meta (post, name, value) VALUES (@post, 'views', '0'), (@post, 'lock', '1');
INSERT INTO media (post, file, bytes) VALUES (@post, 'upload$n.png', 4321);
COMMIT;
INSERT INTO revisions (site, post, body) VALUES ($n, @post, 'first words'), ($m, $n, 'older words');
UPDATE posts SET id = id, title = 'Post $n', body = 'more words', state = 'publish' WHERE site = $n AND id = @post;
DELETE FROM post_meta WHERE post = @post AND name = 'lock';
UPDATE terms t SET uses = (SELECT COUNT(*) FROM post_terms r WHERE r.term = t.id);
UPDATE sites s JOIN (SELECT site, COUNT(*) AS n FROM posts WHERE state = 'publish' GROUP BY site) c ON c.site = s.id SET s.posts = c.n;
SELECT SQL_CALC_FOUND_ROWS id, title FROM posts WHERE state = 'publish' ORDER BY made DESC, id LIMIT 0, 5;
SELECT FOUND_ROWS();
-- Reader activity.
UPDATE post_meta SET value = value + 1 WHERE post = @post AND name = 'views';
INSERT INTO comments (site, post, who, text, approved) VALUES ($n, @post, 'visitor', 'well said', '0');
UPDATE comments SET approved = '1' WHERE id = LAST_INSERT_ID();
UPDATE posts p SET comments = (SELECT COUNT(*) FROM comments c WHERE c.site = p.site AND c.post = p.id AND c.approved = '1') WHERE p.site IN ($n, $m);
INSERT IGNORE INTO subscribers (email, site) VALUES ('reader$n@example.org', 1), ('READER$m@example.org', $m), ('fresh@example.org', $n);
UPDATE subscribers SET mails = mails + 1 WHERE site = $n;
UPDATE subscribers SET email = 'moved$n@example.org' WHERE email = 'reader$m@example.org';
SELECT p.title, u.shown, GROUP_CONCAT(t.name ORDER BY t.name) FROM posts p JOIN users u ON u.id = p.author JOIN post_terms r ON r.post = p.id
  JOIN terms t ON t.id = r.term WHERE p.body LIKE '%more%' GROUP BY p.title, u.shown ORDER BY p.title;
-- An editor cleans up and rolls back a change.
DELETE FROM comments WHERE approved = 'spam' ORDER BY id LIMIT 5;
DELETE m FROM post_meta m JOIN posts p ON p.id = m.post WHERE p.site = $m AND p.state = 'private';
DELETE FROM posts WHERE site = $m AND state = 'private';
DELETE m FROM media m LEFT JOIN posts p ON p.id = m.post WHERE p.id IS NULL;
REPLACE INTO options SELECT site, 'drafts', COUNT(*) + 1000 * $n FROM posts WHERE state = 'draft' GROUP BY site;
differs on compensating: REPLACE INTO options SELECT site, 'drafts', COUNT(*) + 1000 * $n FROM posts WHERE state = 'draft' GROUP BY site;
UPDATE revisions SET site = site + 1 WHERE site = $m;
BEGIN;
DELETE FROM users WHERE id NOT IN (SELECT author FROM posts WHERE state = 'draft');
SELECT COUNT(*) FROM users;
ROLLBACK;
