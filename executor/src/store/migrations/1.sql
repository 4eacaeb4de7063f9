-- Times are milliseconds since 1970 by the database's clock. Names in braces are replaced for each dialect.

-- A row for each migration. A program that knows at least version `readable_from` can use the database.
CREATE TABLE switchyard_schema (
    version BIGINT PRIMARY KEY,
    readable_from BIGINT NOT NULL
);

-- Ids of the keys that have been the first of a key file.
CREATE TABLE key_ids (
    id {bytes} PRIMARY KEY
);

-- The steps of plans, which runs share.
CREATE TABLE plans (
    number {serial},
    digest {bytes} NOT NULL,
    size BIGINT NOT NULL,
    used BIGINT NOT NULL
);
CREATE UNIQUE INDEX plans_by_digest ON plans (digest);
CREATE INDEX plans_by_use ON plans (used);

CREATE TABLE plan_chunks (
    plan BIGINT NOT NULL REFERENCES plans (number) ON DELETE CASCADE,
    position BIGINT NOT NULL,
    encrypted {bytes} NOT NULL,
    PRIMARY KEY (plan, position)
);

CREATE TABLE runs (
    number {serial},
    id TEXT NOT NULL,
    -- Digest of the request id, if there is one.
    request {bytes},
    plan BIGINT NOT NULL REFERENCES plans (number),
    -- Null once the run is released.
    owner TEXT,
    epoch BIGINT NOT NULL DEFAULT 1,
    expires BIGINT NOT NULL,
    takeovers BIGINT NOT NULL DEFAULT 0,
    last_sequence BIGINT NOT NULL DEFAULT 0,
    checkpoints BIGINT NOT NULL DEFAULT 0,
    finished BIGINT,
    verdict BIGINT NOT NULL DEFAULT 0,
    -- The reason for a cancel, encrypted.
    cancel {bytes}
);
CREATE UNIQUE INDEX runs_by_id ON runs (id);
CREATE UNIQUE INDEX runs_by_request ON runs (request);
CREATE INDEX runs_by_plan ON runs (plan);
CREATE INDEX runs_by_end ON runs (finished);

-- RunInfo as it was at the start. Not encrypted, so that runs can be listed and ended whatever their key.
CREATE TABLE run_infos (
    run BIGINT PRIMARY KEY REFERENCES runs (number) ON DELETE CASCADE,
    info {bytes} NOT NULL
);

-- A row for each filter of ListRuns that a run matches, as a digest.
CREATE TABLE run_filters (
    digest {bytes} NOT NULL,
    run BIGINT NOT NULL REFERENCES runs (number) ON DELETE CASCADE,
    PRIMARY KEY (digest, run)
);
CREATE INDEX run_filters_by_run ON run_filters (run);

-- All else of a run. A row of events or checkpoints holds several, and its position is that of the last, from 1.
CREATE TABLE run_parts (
    run BIGINT NOT NULL REFERENCES runs (number) ON DELETE CASCADE,
    kind TEXT NOT NULL,
    position BIGINT NOT NULL,
    encrypted {bytes} NOT NULL,
    PRIMARY KEY (run, kind, position)
);

-- Request ids whose runs are about to start.
CREATE TABLE reservations (
    request {bytes} NOT NULL,
    run_id TEXT NOT NULL,
    expires BIGINT NOT NULL
);
CREATE UNIQUE INDEX reservations_by_request ON reservations (request);
