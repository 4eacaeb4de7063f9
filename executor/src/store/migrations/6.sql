-- The events that a webhook has not accepted. A row that is not given up is outdated once the webhook has got past it.
CREATE TABLE webhook_failures (
    rollout BIGINT NOT NULL REFERENCES rollouts (number) ON DELETE CASCADE,
    webhook {bytes} NOT NULL,
    -- Number of the event's row in the log.
    position BIGINT NOT NULL,
    given_up BIGINT NOT NULL,
    -- A FailedDelivery, encrypted.
    details {bytes} NOT NULL,
    PRIMARY KEY (rollout, webhook, position)
);

-- The receivers whose last attempt has failed, so that all executors keep the same pause.
CREATE TABLE webhook_pauses (
    -- A digest of the webhook's name and URL.
    receiver {bytes} NOT NULL PRIMARY KEY,
    -- Number of failures in a row.
    failures BIGINT NOT NULL,
    -- 0: only events that have failed wait. 1: all wait. 2: the receiver has asked for the pause. 3: it is gone.
    scope BIGINT NOT NULL,
    expires BIGINT NOT NULL
);
