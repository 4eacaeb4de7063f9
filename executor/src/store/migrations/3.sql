-- The version of the filters that a run was stored with. Programs of earlier schemas leave it at 0.
ALTER TABLE runs ADD COLUMN filters BIGINT NOT NULL DEFAULT 0;

-- Runs that lack some of their rows in run_filters. A trigger adds those that programs of earlier schemas go on to store.
CREATE TABLE unindexed_runs (
    run BIGINT PRIMARY KEY
);
INSERT INTO unindexed_runs (run) SELECT number FROM runs;

-- A row for each owner of a run in progress, which deletes it if it gives the run up. What remains of earlier epochs are the
-- executors that were lost, and with `failed` = 1 those that could not continue the run.
CREATE TABLE run_owners (
    run BIGINT NOT NULL REFERENCES runs (number) ON DELETE CASCADE,
    epoch BIGINT NOT NULL,
    failed BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (run, epoch)
);

-- Runs that are older than the retention, and stay as the way back for a deployment on a cluster, which is named by a digest.
CREATE TABLE kept_runs (
    deployment {bytes} NOT NULL,
    run BIGINT NOT NULL REFERENCES runs (number) ON DELETE CASCADE,
    plan BIGINT NOT NULL,
    PRIMARY KEY (deployment, run)
);
CREATE INDEX kept_runs_by_run ON kept_runs (run);
