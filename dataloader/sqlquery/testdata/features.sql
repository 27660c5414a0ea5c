-- Queries as feature pipelines write them for DuckDB, one per line. features.py writes their tables.
SELECT * FROM orders
SELECT * EXCLUDE (coupon) REPLACE (amount * 2 AS amount) FROM orders
FROM customers
SELECT max(COLUMNS('amount|quantity')) FROM orders
SELECT id, amount * 2 AS doubled, doubled + 1 AS next FROM orders
SELECT id, CAST(price * 100 AS INTEGER) AS cents FROM orders ORDER BY id
SELECT id, round(price * 0.5, 2) AS half FROM orders ORDER BY id
SELECT id, coupon IS NULL AS absent, coupon = '' AS blank FROM orders
SELECT id, amount::INTEGER AS whole FROM orders
SELECT id, round(amount, -1) AS tens FROM orders
SELECT id, amount % 1 AS fraction FROM orders
SELECT id, day + INTERVAL 1 MONTH AS due FROM orders
SELECT id, (fingerprint::HUGEINT * 31) % 1000 AS bucket FROM orders
SELECT id, fingerprint % 100 AS bucket, fingerprint FROM orders
SELECT id, greatest(amount, refund) AS high, least(amount, refund) AS low FROM orders
SELECT customer, sum(returned::INT) / count(*) AS rate FROM orders GROUP BY ALL
SELECT id, quantity // 2 AS pairs, quantity / 2 AS half FROM orders
SELECT customer, sum(price) AS revenue, avg(price) AS mean FROM orders GROUP BY customer
SELECT customer, sum(quantity) AS items FROM orders GROUP BY 1 ORDER BY items DESC, customer
SELECT customer, median(amount) AS median FROM orders GROUP BY ALL
SELECT customer, quantile_cont(amount, 0.9) AS p90, quantile_disc(quantity, 0.5) AS p50 FROM orders GROUP BY ALL
SELECT product, percentile_cont(0.25) WITHIN GROUP (ORDER BY amount) AS p25 FROM orders GROUP BY ALL
SELECT product, stddev_samp(amount) AS s, stddev_pop(amount) AS p, var_samp(amount) AS v FROM orders GROUP BY ALL
SELECT product, skewness(amount) AS skew, kurtosis(amount) AS kurt, mad(amount) AS mad FROM orders GROUP BY ALL
SELECT product, corr(amount, quantity) AS r, covar_samp(amount, quantity) AS c FROM orders GROUP BY ALL
SELECT customer, regr_slope(amount, epoch(placed)) AS trend FROM orders GROUP BY ALL
SELECT customer, entropy(product) AS variety, count(DISTINCT product) AS products FROM orders GROUP BY ALL
SELECT product, approx_count_distinct(customer) AS buyers FROM orders GROUP BY ALL
SELECT customer, arg_max(product, id) AS latest, arg_min(product, id) AS earliest FROM orders GROUP BY ALL
SELECT customer, first(amount ORDER BY placed, id) AS opening, last(amount ORDER BY placed, id) AS closing FROM orders GROUP BY ALL
SELECT customer, bool_or(returned) AS any_return, bool_and(returned) AS all_returned FROM orders GROUP BY ALL
SELECT customer, count(*) FILTER (WHERE returned) AS returns, count_if(amount > 100) AS large FROM orders GROUP BY ALL
SELECT customer, string_agg(DISTINCT channel, '|' ORDER BY channel) AS channels FROM orders GROUP BY ALL
SELECT customer, list(product ORDER BY placed DESC, id)[:3] AS recent FROM orders GROUP BY ALL
SELECT customer, sum(amount * quantity) / sum(quantity) AS weighted FROM orders GROUP BY ALL HAVING count(*) > 5
SELECT channel, product, sum(price) AS revenue, grouping(channel, product) AS level FROM orders GROUP BY ROLLUP (channel, product)
SELECT channel, returned, count(*) AS n FROM orders GROUP BY CUBE (channel, returned)
SELECT channel, product, count(*) AS n FROM orders GROUP BY GROUPING SETS ((channel), (product))
PIVOT orders ON channel USING sum(quantity) GROUP BY customer
SELECT * FROM (SELECT product, channel, price FROM orders) PIVOT (sum(price) FOR channel IN ('web', 'app'))
UNPIVOT (SELECT id, amount, refund FROM orders) ON amount, refund INTO NAME measure VALUE x
SELECT id, lag(amount) OVER w AS previous, lead(amount, 2, 0) OVER w AS later FROM orders WINDOW w AS (PARTITION BY customer ORDER BY placed, id)
SELECT id, epoch(placed - lag(placed) OVER (PARTITION BY customer ORDER BY placed, id)) AS gap FROM orders
SELECT id, avg(amount) OVER (PARTITION BY customer ORDER BY placed RANGE BETWEEN INTERVAL 7 DAYS PRECEDING AND INTERVAL 1 SECOND PRECEDING) AS mean FROM orders
SELECT id, sum(price) OVER (PARTITION BY customer ORDER BY day RANGE INTERVAL 30 DAYS PRECEDING) AS spent FROM orders
SELECT id, median(amount) OVER (PARTITION BY customer ORDER BY id ROWS 4 PRECEDING) AS median FROM orders
SELECT id, count(DISTINCT product) OVER (PARTITION BY customer ORDER BY id) AS products FROM orders
SELECT id, last_value(refund IGNORE NULLS) OVER (PARTITION BY customer ORDER BY id) AS filled FROM orders
SELECT id, avg(returned::INT) OVER (PARTITION BY product ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING EXCLUDE CURRENT ROW) AS encoded FROM orders
SELECT id, (amount - avg(amount) OVER p) / stddev(amount) OVER p AS z FROM orders WINDOW p AS (PARTITION BY product)
SELECT id, rank() OVER w AS r, dense_rank() OVER w AS d, percent_rank() OVER w AS p, cume_dist() OVER w AS c FROM orders WINDOW w AS (ORDER BY quantity)
SELECT id, ntile(10) OVER (ORDER BY amount, id) AS decile FROM orders
SELECT id, amount / sum(amount) OVER (PARTITION BY customer) AS share FROM orders
SELECT * FROM orders QUALIFY row_number() OVER (PARTITION BY customer ORDER BY placed DESC, id) = 1
SELECT DISTINCT ON (customer) customer, id FROM orders ORDER BY customer, placed DESC, id
WITH g AS (SELECT *, placed - lag(placed) OVER (PARTITION BY customer ORDER BY placed, id) > INTERVAL 2 DAY AS starts FROM orders) SELECT id, sum(starts::INT) OVER (PARTITION BY customer ORDER BY placed, id) AS session FROM g
SELECT id, cost FROM orders o ASOF LEFT JOIN costs c ON o.product = c.product AND o.placed >= c.since
SELECT id, cost FROM orders o ASOF JOIN costs c ON o.product = c.product AND o.placed < c.since
SELECT customer, city, count(id) AS n, max(placed) AS latest FROM customers LEFT JOIN orders USING (customer) GROUP BY ALL
SELECT * FROM orders FULL JOIN customers USING (customer)
SELECT customer FROM customers SEMI JOIN (FROM orders WHERE amount > 195) USING (customer)
SELECT customer FROM customers ANTI JOIN orders USING (customer)
SELECT c.customer, o.id FROM customers c, LATERAL (SELECT id FROM orders WHERE customer = c.customer ORDER BY amount DESC, id LIMIT 2) o
SELECT a.id, count(b.id) AS repeats FROM orders a LEFT JOIN orders b ON a.customer = b.customer AND b.day BETWEEN a.day + 1 AND a.day + 30 GROUP BY ALL
SELECT customer, EXISTS (FROM orders o WHERE o.customer = c.customer AND returned) AS has_returned FROM customers c
SELECT customer, city FROM customers UNION ALL BY NAME SELECT channel, customer FROM orders
SELECT customer FROM orders EXCEPT SELECT customer FROM customers WHERE city = 'Oslo'
SELECT d::DATE AS day, count(id) AS n FROM generate_series(DATE '2026-01-01', DATE '2026-04-30', INTERVAL 1 DAY) g(d) LEFT JOIN orders ON day = d GROUP BY 1 ORDER BY 1
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5) SELECT i, count(*) AS n FROM n JOIN orders ON quantity >= i GROUP BY i
SELECT id, date_trunc('week', placed) AS week, date_trunc('month', day) AS month FROM orders
SELECT id, year(day) AS y, quarter(day) AS q, weekofyear(day) AS w, isodow(day) AS d FROM orders
SELECT id, extract(hour FROM placed) AS hour, date_part('dow', placed) IN (0, 6) AS weekend FROM orders
SELECT id, date_diff('day', joined, day) AS tenure, day - joined AS days FROM orders JOIN customers USING (customer)
SELECT customer, year(age(DATE '2026-06-01', joined)) AS years FROM customers
SELECT time_bucket(INTERVAL 6 HOURS, placed) AS slot, count(*) AS n FROM orders GROUP BY ALL
SELECT id, placed AT TIME ZONE 'Europe/Berlin' AS local FROM orders
SELECT id, strftime(day, '%Y-%m') AS month, dayname(day) AS name, last_day(day) AS closing FROM orders
SELECT id, strptime(strftime(day, '%d/%m/%Y'), '%d/%m/%Y') AS parsed, make_date(2026, quantity, 1) AS made FROM orders
SELECT id, to_timestamp(epoch_ms(placed) / 1000) AS again, placed::DATE AS utc_day FROM orders
SELECT id FROM orders WHERE placed >= TIMESTAMPTZ '2026-03-01T00:00:00+01:00' - INTERVAL 7 DAY AND day < '2026-03-01'
SELECT id, sin(2 * pi() * hour(placed) / 24) AS s, cos(2 * pi() * hour(placed) / 24) AS c FROM orders
SELECT id, ln(1 + amount) AS l, log(1 + amount) AS g, amount ** 0.5 AS root, @(amount - 100) AS distance FROM orders
SELECT id, floor(amount / 25) * 25 AS bin, CASE WHEN amount < 50 THEN 'low' WHEN amount < 150 THEN 'middle' END AS band FROM orders
SELECT id, coalesce(refund, 0) / nullif(quantity - 1, 0) AS ratio, if(returned, 1, 0) AS label FROM orders
SELECT id, TRY_CAST(coupon AS INTEGER) AS code, amount::DECIMAL(10, 1) AS rounded, amount::FLOAT AS single FROM orders
SELECT id, refund IS DISTINCT FROM amount AS differs FROM orders ORDER BY refund, id
SELECT id, hash(customer) % 100 < 10 AS held_out, md5(customer) AS pseudonym FROM orders
SELECT customer, upper(city) AS city, strip_accents(city) AS plain, length(city) AS n FROM customers
SELECT customer, city LIKE 'o%' AS exact, city ILIKE 'ö%' AS folded FROM customers
SELECT customer, split_part(email, '@', 2) AS domain, left(email, 3) AS head, lpad(customer, 6, '0') AS padded FROM customers
SELECT customer, regexp_extract(email, '(\d+)@', 1) AS n, regexp_replace(email, '\d', '#', 'g') AS masked, email SIMILAR TO '.*org' AS org FROM customers
SELECT customer, levenshtein(city, 'Oslo') AS edits, jaro_winkler_similarity(city, 'Oslo') AS similarity FROM customers
SELECT id, concat_ws('_', channel, coupon) AS crossed, channel || coupon AS joined, printf('%05d', id) AS code FROM orders
SELECT customer, unnest(tags) AS tag FROM customers
SELECT customer, tags, len(tags) AS n, list_contains(tags, 'new') AS is_new, tags[1] AS leading_tag FROM customers
SELECT customer, array_to_string(list_transform(tags, lambda t:upper(t)), ',') AS tags FROM customers
SELECT customer, address.zip, ({'key':customer}).key AS again FROM addresses
SELECT customer, profile ->> '$.plan' AS plan, (profile ->> 'seats')::INT AS seats FROM customers
SELECT id, $$it's :quoted$$ AS a, e'\':b' AS b /* nested /* :c */ :d */ FROM orders ORDER BY ALL LIMIT 5 OFFSET 2;
SELECT customer, date_diff('day', max(day), DATE '2026-05-01') AS recency, count(*) AS frequency, sum(price) AS monetary FROM orders GROUP BY ALL ORDER BY ALL
