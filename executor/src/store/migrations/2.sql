-- The contexts that a caller's run uses, in UTF-8. Empty for a kubeconfig of the request. A run without a caller has no row.
CREATE TABLE run_contexts (
    run BIGINT NOT NULL REFERENCES runs (number) ON DELETE CASCADE,
    context {bytes} NOT NULL,
    PRIMARY KEY (run, context)
);
CREATE INDEX run_contexts_by_name ON run_contexts (context);
