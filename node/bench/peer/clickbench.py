"""A web analytics workload after ClickBench (https://github.com/ClickHouse/ClickBench, by Alexey Milovidov).

ClickBench is licensed CC BY-NC-SA, so neither its text nor its data is here. The 43 queries are written anew to the
same meaning and in the same order, with tie-breakers where a LIMIT would leave the answer open. The rows are generated.
Times are therefore not comparable with ClickBench's published results.

The table has the 25 columns that the queries name and 5 others, where the original has 105. The share of distinct
values, the skew and the lengths of texts approximate the original's. As there, rows are ordered by the primary key.
"""
import duckdb

KEY = "(site, day), visitor, seen, id"

BUSY_SITE = 62  # has 0.74% of the rows; the last seven queries are its dashboard
KNOWN_VISITOR, KNOWN_URL, KNOWN_REFERRER = 4350909328996404, 2868770270353813, 3594120000172545

MACROS = """
CREATE OR REPLACE TEMP MACRO mixed(n, salt) AS hash(xor(hash(n), hash(salt + 1000000007)));
CREATE OR REPLACE TEMP MACRO uniform(n, salt) AS (mixed(n, salt) >> 11) / 9007199254740992.0::DOUBLE;
CREATE OR REPLACE TEMP MACRO skewed(n, salt, most, skew) AS floor(most * pow(uniform(n, salt), skew))::BIGINT;
CREATE OR REPLACE TEMP MACRO wide(n, salt) AS (mixed(n, salt) >> 1)::BIGINT;
CREATE OR REPLACE TEMP MACRO token(n, salt, most) AS left(md5(mixed(n, salt)::VARCHAR), 4 + (mixed(n, salt) % most)::INT);
CREATE OR REPLACE TEMP MACRO word(n, salt) AS
    ['купить', 'новости', 'погода', 'смотреть', 'онлайн', 'фильм', 'квартира', 'авто', 'работа', 'рецепт', 'скачать',
     'бесплатно', 'отзывы', 'цена', 'фото', 'игры', 'music', 'video', 'sale', 'forum'][1 + (mixed(n, salt) % 20)::INT];
CREATE OR REPLACE TEMP MACRO address(host, n) AS
    ['http://', 'http://www.', 'https://'][1 + host % 3] || token(host, 40, 9) || '.example/' || token(n, 41, 16)
    || '/catalog/' || token(n, 42, 28)
    || CASE WHEN n % 3 = 0 THEN '' ELSE '?page=' || n % 1000 || '&session=' || token(n, 43, 28) END;
"""

# Six rows are a visit: they have the same visitor, site and day.
ROWS = """
CREATE OR REPLACE TABLE hits AS
WITH visits AS (
    SELECT i, i // 6 AS visit, skewed(visit, 1, {rows}, 3) AS person,
           CASE WHEN uniform(visit, 2) < 0.0074 THEN {busy} ELSE 100 + skewed(visit, 3, 6500, 9) END::INT AS site,
           skewed(visit, 4, 31, 1)::INT AS days,
           CASE WHEN person = 1 THEN {visitor} ELSE wide(person, 5) END AS visitor,
           days * 86400 + skewed(visit, 6, 84000, 1) + i % 6 * 300 + skewed(i, 7, 300, 1) AS seconds
    FROM range({rows}) AS r(i) ORDER BY site, days, visitor, seconds, i
), pages AS (
    SELECT *, skewed(i, 8, {rows} / 80, 9) AS page, site::BIGINT * 100000007 + page AS url_number,
           site::BIGINT * 100000007 + page // 8 AS title_number,
           skewed(visit * 2 + i % 2, 9, {rows}, 6) AS source, skewed(i, 10, {rows}, 5) AS phrase,
           uniform(i, 11) < 0.13 AS searched, uniform(person, 12) < 0.055 AS mobile,
           skewed(person, 13, 40, 4) AS screen, skewed(person, 14, 300, 4) AS frame
    FROM visits
)
SELECT wide(i, 15) AS id, site, DATE '2013-07-01' + days AS day, visitor,
       TIMESTAMP '2013-07-01' + to_seconds(seconds) AS seen,
       (wide(person // 2, 16) % 4000000000 - 2000000000)::INT AS ip,
       skewed(person, 17, 9000, 8)::INT AS region,
       CASE WHEN uniform(i, 18) < 0.0063 THEN 1 + skewed(i, 19, 18, 3) ELSE 0 END::SMALLINT AS ad_network,
       CASE WHEN searched THEN 1 + skewed(i, 20, 90, 10) ELSE 0 END::SMALLINT AS engine,
       CASE WHEN searched THEN concat_ws(' ', word(phrase, 21), word(phrase, 22), word(phrase, 23), token(phrase, 24, 20))
            ELSE '' END AS search,
       CASE WHEN mobile THEN 1 + skewed(person, 25, 40, 5) ELSE 0 END::SMALLINT AS phone,
       CASE WHEN mobile THEN 'm' || token(skewed(person, 26, 165, 12), 27, 5) ELSE '' END AS phone_model,
       (1024 + screen * 37)::SMALLINT AS screen_width,
       (800 + frame * 3)::SMALLINT AS window_width, (500 + skewed(person, 28, 40, 3) * 11)::SMALLINT AS window_height,
       CASE WHEN uniform(url_number, 29) < 0.0007 THEN ''
            WHEN uniform(url_number, 29) < 0.0012 THEN address(site, url_number) || '&from=google'
            ELSE address(site, url_number) END AS url,
       CASE WHEN uniform(title_number, 30) < 0.1 THEN ''
            ELSE concat_ws(' ', word(title_number, 31), word(title_number, 32), word(title_number, 33),
                           word(title_number, 34), token(title_number, 35, 24), '-', word(site, 36), word(site, 37),
                           CASE WHEN uniform(title_number, 30) > 0.999 THEN 'Google' END) END AS title,
       CASE WHEN uniform(i, 38) < 0.19 THEN '' ELSE address(skewed(source, 39, {rows} / 30, 12), source) END AS referrer,
       CASE WHEN site = {busy} AND page = 0 THEN {url} ELSE wide(url_number, 44) END AS url_hash,
       CASE WHEN source < {rows} / 100000 + 1 THEN {referrer} ELSE wide(source, 45) END AS referrer_hash,
       (skewed(visit, 46, 10, 2) - 1)::SMALLINT AS traffic_source,
       (uniform(i, 47) < 0.07)::SMALLINT AS refresh, (uniform(i, 48) < 0.07)::SMALLINT AS link,
       (uniform(i, 49) < 0.007)::SMALLINT AS download, (uniform(i, 50) < 0.08)::SMALLINT AS uncounted,
       skewed(person, 51, 90, 5)::SMALLINT AS system, skewed(person, 52, 80, 5)::SMALLINT AS browser,
       skewed(i, 53, 30000, 8)::INT AS response_ms, token(skewed(person, 54, 100, 9), 55, 1) AS locale,
       CASE WHEN uniform(visit, 56) < 0.02 THEN token(skewed(visit, 57, 5000, 4), 58, 16) ELSE '' END AS campaign
FROM pages
"""


def generate(duck: duckdb.DuckDBPyConnection, rows: int) -> None:
    """Creates the table hits. The same number of rows gives the same table. No value is NULL, and many texts are empty."""
    duck.execute(MACROS)
    duck.execute(ROWS.format(rows=rows, busy=BUSY_SITE, visitor=KNOWN_VISITOR, url=KNOWN_URL, referrer=KNOWN_REFERRER))


def top(keys: str, measures: str = "count(*) AS n", where: str = "", rows: str = "LIMIT 10") -> str:
    """The groups with the largest n. Their keys break ties."""
    condition = f" WHERE {where}" if where else ""
    return f"SELECT {keys}, {measures} FROM hits{condition} GROUP BY {keys} ORDER BY n DESC, {keys} {rows}"


def dashboard(condition: str, first: int = 1, last: int = 31) -> str:
    return (f"site = {BUSY_SITE} AND day >= DATE '2013-07-{first:02}' AND day <= DATE '2013-07-{last:02}'"
            f" AND refresh = 0 AND {condition}")


# In the place of *, whose order differs between the databases.
ALL_COLUMNS = ("id, site, day, visitor, seen, ip, region, ad_network, engine, search, phone, phone_model, screen_width,"
               " window_width, window_height, url, title, referrer, url_hash, referrer_hash, traffic_source, refresh, link,"
               " download, uncounted, system, browser, response_ms, locale, campaign")
VISITORS = "count(DISTINCT visitor) AS n"
ACTIVITY = "count(*) AS n, sum(refresh), avg(screen_width)"
SEARCHED = "search <> ''"

# The offsets of the dashboard's queries are smaller than the original's, as the table is.
QUERIES: dict[str, str] = {f"Q{number}": sql for number, sql in enumerate([
    "SELECT count(*) FROM hits",
    "SELECT count(*) FROM hits WHERE ad_network <> 0",
    "SELECT sum(ad_network), count(*), avg(screen_width) FROM hits",
    "SELECT avg(visitor) FROM hits",
    "SELECT count(DISTINCT visitor) FROM hits",
    "SELECT count(DISTINCT search) FROM hits",
    "SELECT min(day), max(day) FROM hits",
    top("ad_network", where="ad_network <> 0", rows=""),
    top("region", VISITORS),
    top("region", "sum(ad_network), count(*) AS n, avg(screen_width), count(DISTINCT visitor)"),
    top("phone_model", VISITORS, "phone_model <> ''"),
    top("phone, phone_model", VISITORS, "phone_model <> ''"),
    top("search", where=SEARCHED),
    top("search", VISITORS, SEARCHED),
    top("engine, search", where=SEARCHED),
    top("visitor"),
    top("visitor, search"),
    # Any ten groups would do, so only their number can be compared.
    "SELECT count(*) FROM (SELECT visitor, search, count(*) AS n FROM hits GROUP BY visitor, search LIMIT 10) g WHERE n > 0",
    ("SELECT visitor, extract(minute FROM seen) AS m, search, count(*) AS n FROM hits GROUP BY 1, 2, 3"
     " ORDER BY n DESC, 1, 2, 3 LIMIT 10"),
    f"SELECT visitor FROM hits WHERE visitor = {KNOWN_VISITOR}",
    "SELECT count(*) FROM hits WHERE url LIKE '%google%'",
    top("search", "min(url), count(*) AS n", f"url LIKE '%google%' AND {SEARCHED}"),
    top("search", "min(url), min(title), count(*) AS n, count(DISTINCT visitor)",
        f"title LIKE '%Google%' AND url NOT LIKE '%.google.%' AND {SEARCHED}"),
    f"SELECT {ALL_COLUMNS} FROM hits WHERE url LIKE '%google%' ORDER BY seen, id LIMIT 10",
    f"SELECT search FROM hits WHERE {SEARCHED} ORDER BY seen, id LIMIT 10",
    f"SELECT search FROM hits WHERE {SEARCHED} ORDER BY search LIMIT 10",
    f"SELECT search FROM hits WHERE {SEARCHED} ORDER BY seen, search LIMIT 10",
    ("SELECT site, avg(length(url)) AS mean, count(*) FROM hits WHERE url <> '' GROUP BY site HAVING count(*) > 10000"
     " ORDER BY mean DESC, site LIMIT 25"),
    (r"SELECT regexp_replace(referrer, '^https?://(?:www\.)?([^/]+)/.*$', '\1') AS host, avg(length(referrer)) AS mean,"
     " count(*), min(referrer) FROM hits WHERE referrer <> '' GROUP BY 1 HAVING count(*) > 10000"
     " ORDER BY mean DESC, host LIMIT 25"),
    "SELECT sum(screen_width), " + ", ".join(f"sum(screen_width + {n})" for n in range(1, 90)) + " FROM hits",
    top("engine, ip", ACTIVITY, SEARCHED),
    top("id, ip", ACTIVITY, SEARCHED),
    top("id, ip", ACTIVITY),
    top("url"),
    "SELECT 1 AS one, url, count(*) AS n FROM hits GROUP BY 1, url ORDER BY n DESC, url LIMIT 10",
    top("ip, ip - 1, ip - 2, ip - 3"),
    top("url", where=dashboard("uncounted = 0 AND url <> ''")),
    top("title", where=dashboard("uncounted = 0 AND title <> ''")),
    top("url", where=dashboard("link <> 0 AND download = 0"), rows="LIMIT 10 OFFSET 100"),
    ("SELECT traffic_source, engine, ad_network, CASE WHEN engine = 0 AND ad_network = 0 THEN referrer ELSE '' END AS origin,"
     f" url, count(*) AS n FROM hits WHERE {dashboard('true')} GROUP BY 1, 2, 3, 4, 5"
     " ORDER BY n DESC, 1, 2, 3, 4, 5 LIMIT 10 OFFSET 100"),
    top("url_hash, day", where=dashboard(f"traffic_source IN (-1, 6) AND referrer_hash = {KNOWN_REFERRER}"),
        rows="LIMIT 10 OFFSET 10"),
    top("window_width, window_height", where=dashboard(f"uncounted = 0 AND url_hash = {KNOWN_URL}"),
        rows="LIMIT 10 OFFSET 100"),
    (f"SELECT date_trunc('minute', seen) AS m, count(*) FROM hits WHERE {dashboard('uncounted = 0', 14, 15)}"
     " GROUP BY 1 ORDER BY 1 LIMIT 10 OFFSET 100"),
])}
