-- Python and Node: runs a check with the role and the search path that opened the block. Raises
-- unless the check returns 'held'.
DO $$ DECLARE
  names text[] := ARRAY['session_authorization', 'role', 'search_path'];
  opened text[] := (nullif(current_setting('hustings.scopes', true), '')::jsonb ->> '{resource_hex}')::text[];
  own text[] := ARRAY[current_setting('session_authorization'), current_setting('role'), current_setting('search_path')];
  state text := 'broken';
BEGIN
  IF opened <> own THEN
    PERFORM set_config(name, value, true) FROM unnest(names, opened) AS it (name, value) WHERE current_setting(name) <> value;
  END IF;
  IF opened IS NOT NULL THEN
    state := ({check});
  END IF;
  IF opened <> own THEN
    PERFORM set_config(name, value, true) FROM unnest(names, own) AS it (name, value) WHERE current_setting(name) <> value;
  END IF;

  IF state <> 'held' THEN
    RAISE USING MESSAGE = 'hustings.fence=' || state;
  END IF;
END $$
