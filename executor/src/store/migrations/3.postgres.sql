CREATE FUNCTION note_unindexed_run() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO unindexed_runs (run) VALUES (NEW.number) ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$$;
CREATE TRIGGER note_unindexed_run AFTER INSERT ON runs FOR EACH ROW WHEN (NEW.filters = 0)
    EXECUTE FUNCTION note_unindexed_run();

-- In the order of a language, the ids with one prefix need not be next to each other.
CREATE INDEX runs_by_prefix ON runs (id {by_bytes});
