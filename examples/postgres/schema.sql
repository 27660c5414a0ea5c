CREATE TABLE customers (
    id bigint PRIMARY KEY,
    note text,
    signed_up timestamptz,
    plan text,
    visits integer NOT NULL,
    churned boolean NOT NULL
);

CREATE TABLE predictions (
    run text,
    id bigint,
    note text,
    signed_up timestamptz,
    probability double precision NOT NULL,
    PRIMARY KEY (run, id)
);

GRANT SELECT ON customers TO weir;
GRANT SELECT, INSERT, DELETE ON predictions TO weir;

-- Synthetic customers.
INSERT INTO customers
SELECT i, NULL, timestamptz '2026-01-01 00:00+01' + i * interval '1 hour', (ARRAY['free', 'team', 'pro'])[i % 3 + 1], i % 20, i % 20 < 6
FROM generate_series(1, 2000) AS i;
