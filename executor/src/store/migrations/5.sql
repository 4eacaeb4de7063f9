-- How far each webhook has got in the log of a rollout. The row is deleted once it has had the rollout's end.
CREATE TABLE webhook_deliveries (
    -- A digest that stands for the webhook.
    webhook {bytes} NOT NULL,
    rollout BIGINT NOT NULL REFERENCES rollouts (number) ON DELETE CASCADE,
    -- Number of rows of the log that have nothing more for it.
    version BIGINT NOT NULL,
    -- Until when an executor has claimed it, or when the last attempt has failed; otherwise 0.
    expires BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (webhook, rollout)
);
CREATE INDEX webhook_deliveries_by_rollout ON webhook_deliveries (rollout);
