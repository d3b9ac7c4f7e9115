#!/usr/bin/env bash
# One migration file with two `migrate:up` sections, on SQLite. dbmate's README allows such a file, and says that it is atomic.
# Guess:  both sections run, or neither does.
# Seen:   dbmate 2.36.0 commits the first section, records the file as applied, and fails at the second with a UNIQUE constraint on its own
#         table. A second run succeeds and does nothing. The second table never exists.
# So:     a retry hides the failure. Write one `up` section in each file.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund dbmate@2.36.0
mkdir -p db/migrations
for table in orders invoices; do
  printf -- '-- migrate:up\nCREATE TABLE %s (id INT);\n-- migrate:down\nDROP TABLE %s;\n' "$table" "$table"
done > db/migrations/001_shop.sql

export DATABASE_URL=sqlite:shop.db
for run in first second; do
  code=0
  npx dbmate --no-dump-schema up > /dev/null 2>&1 || code=$?
  tables=$(grep -aoE 'CREATE TABLE (orders|invoices)' shop.db | cut -d ' ' -f 3 | sort -u | xargs)
  echo "$run run: exit code $code, tables: $tables, $(npx dbmate status | grep Pending)"
done | tee seen.txt
diff seen.txt - <<'END'
first run: exit code 2, tables: orders, Pending: 0
second run: exit code 0, tables: orders, Pending: 0
END
