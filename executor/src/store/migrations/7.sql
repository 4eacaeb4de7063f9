-- Schemas 5 and 6 kept the tasks of rollouts with checks in queues of their own, which had negative numbers.
UPDATE rollout_tasks SET queue = -1 - queue WHERE queue < 0;

-- The values are those of `TaskKind`.
ALTER TABLE rollout_tasks RENAME COLUMN is_soak TO kind;
