CREATE TRIGGER note_unindexed_run AFTER INSERT ON runs WHEN NEW.filters = 0
BEGIN
    INSERT OR IGNORE INTO unindexed_runs (run) VALUES (NEW.number);
END;
