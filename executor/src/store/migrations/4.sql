CREATE TABLE rollouts (
    number {serial},
    id TEXT NOT NULL,
    -- Digest of the request id, if there is one.
    request {bytes},
    -- Number of rows in its log.
    version BIGINT NOT NULL,
    finished BIGINT,
    -- Its current RolloutInfo, encrypted.
    info {bytes} NOT NULL
);
CREATE UNIQUE INDEX rollouts_by_id ON rollouts (id);
CREATE UNIQUE INDEX rollouts_by_request ON rollouts (request);
CREATE INDEX rollouts_by_end ON rollouts (finished);

-- Its log and its setup and, until it ends, its plans and credentials.
CREATE TABLE rollout_parts (
    rollout BIGINT NOT NULL REFERENCES rollouts (number) ON DELETE CASCADE,
    kind TEXT NOT NULL,
    position BIGINT NOT NULL,
    encrypted {bytes} NOT NULL,
    PRIMARY KEY (rollout, kind, position)
);

-- The work that clusters have now. A rollout that waits for a person has no row here.
CREATE TABLE rollout_tasks (
    rollout BIGINT NOT NULL REFERENCES rollouts (number) ON DELETE CASCADE,
    position BIGINT NOT NULL,
    task BIGINT NOT NULL,
    -- 0 if any server may claim it. The tasks of a command's rollout have the rollout's number.
    queue BIGINT NOT NULL,
    is_soak BIGINT NOT NULL,
    owner TEXT,
    -- From when it can be claimed.
    expires BIGINT NOT NULL DEFAULT 0,
    -- Since when it waits; 0 for those that come first: rollbacks, and tasks that were claimed before and whose run may have failed.
    turn BIGINT NOT NULL,
    PRIMARY KEY (rollout, position, task)
);
CREATE INDEX rollout_tasks_by_turn ON rollout_tasks (queue, is_soak, turn, position);
CREATE INDEX rollout_tasks_by_owner ON rollout_tasks (owner);

-- The deployments of open rollouts: digests of the design, and of a namespace on an API server.
CREATE TABLE rollout_deployments (
    design {bytes} NOT NULL,
    place {bytes} NOT NULL,
    rollout BIGINT NOT NULL REFERENCES rollouts (number) ON DELETE CASCADE,
    PRIMARY KEY (design, place)
);
CREATE INDEX rollout_deployments_by_rollout ON rollout_deployments (rollout);

-- The runs of open rollouts. They keep their checkpoints, and do not expire.
CREATE TABLE rollout_runs (
    run BIGINT PRIMARY KEY REFERENCES runs (number) ON DELETE CASCADE,
    rollout BIGINT NOT NULL
);
CREATE INDEX rollout_runs_by_rollout ON rollout_runs (rollout);
