// Converts the database between releases 1 and 2. Usage: node migrate.mjs <database> up|down

import process from 'node:process'
import { DatabaseSync } from 'node:sqlite'

const migrations = {
  up: `
    ALTER TABLE notes ADD COLUMN status TEXT NOT NULL DEFAULT 'open';
    UPDATE notes SET status = 'done' WHERE done;
    ALTER TABLE notes DROP COLUMN done`,
  down: `
    ALTER TABLE notes ADD COLUMN done INTEGER NOT NULL DEFAULT 0;
    UPDATE notes SET done = 1 WHERE status = 'done';
    ALTER TABLE notes DROP COLUMN status`
}

const [file, direction] = process.argv.slice(2)
const db = new DatabaseSync(file)
db.exec(migrations[direction])
db.close()
