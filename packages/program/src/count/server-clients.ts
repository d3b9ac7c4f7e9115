// Builds the client commands that run next to a database server, log in, and execute the statements from their standard input. They take
// the credentials from the environment variables of the usual images: the official ones, and those of Bitnami, LinuxServer and Red Hat. A
// password stays in the environment, because all users can read a command line.

import { dirname } from 'node:path'
import type { ServerProcess } from '@instar/sandbox'

/** The exit codes of the login script when it could not log in. The database clients themselves use lower codes. */
export const loginScriptExitCodes = { noClient: 70, noLogin: 71, starting: 72 } as const

/** The options with which psql prints only the values, and stops at an error. */
export const psqlOptions = [
  '--no-psqlrc',
  '--no-password',
  '--quiet',
  '--no-align',
  '--tuples-only',
  '--set=ON_ERROR_STOP=1'
]

type Server = Pick<ServerProcess, 'executable' | 'ports' | 'sockets'>

/** Returns the command that logs in to one database of a PostgreSQL server. */
export function buildPostgresqlClientCommand(
  { executable = '', ports, sockets }: Server,
  database = 'postgres'
): string[] {
  const addresses = [
    ...sockets.flatMap(path => /^(.+)\/\.s\.PGSQL\.(\d+)$/.exec(path)?.slice(1).join(':') ?? []),
    ...ports.map(port => `127.0.0.1:${port}`)
  ]
  // Pass the name as a URL, because psql would interpret a plain name with `=` as connection parameters.
  const url = `postgresql:///${encodeURIComponent(database)}`
  return ['sh', '-c', postgresqlScript, 'sh', dirname(executable), url, ...addresses]
}

/** Returns the command that logs in to one database of a MariaDB or MySQL server. */
export function buildMariadbClientCommand(
  { executable = '', ports, sockets }: Server,
  database = 'information_schema'
): string[] {
  // MySQL also listens for its X Protocol, which the client does not speak.
  const addresses = [
    ...sockets.filter(path => !path.endsWith('/mysqlx.sock')).map(path => `--socket=${path}`),
    ...ports.filter(port => port !== 33_060).map(port => `--port=${port}`)
  ]
  return ['sh', '-c', mariadbScript, 'sh', dirname(executable), database, ...addresses]
}

/** The start of both login scripts. Its function `setting` prints the first of the given variables that is set, directly or through a file. */
const preamble = `PATH=$1:$1/../bin:$PATH database=$2; shift 2
setting() {
  for name; do
    eval "value=\\$$name file=\\\${\${name}_FILE:-\\$FILE__$name}"
    [ -z "$file" ] || { cat "$file" && return; }
    [ -z "$value" ] || { printf %s "$value"; return; }
  done
}`

/** The login script for PostgreSQL. It tries the superuser first, who can read all tables. */
const postgresqlScript = `${preamble}
command -v psql > /dev/null || exit ${loginScriptExitCodes.noClient}
admin=$(setting POSTGRESQL_POSTGRES_PASSWORD POSTGRES_POSTGRES_PASSWORD POSTGRESQL_ADMIN_PASSWORD)
user=$(setting POSTGRES_USER POSTGRES_USERNAME POSTGRESQL_USERNAME POSTGRESQL_USER PGUSER)
password=$(setting POSTGRES_PASSWORD POSTGRESQL_PASSWORD PGPASSWORD)
unset PGHOSTADDR PGSERVICE PGOPTIONS PGSSLMODE
login() {
  export PGUSER="$1" PGPASSWORD="$2"
  set -- psql ${psqlOptions.join(' ')} --dbname="$database"
  "$@" < /dev/null > /dev/null && exec "$@"
}
for address; do
  export PGHOST="\${address%:*}" PGPORT="\${address##*:}" PGCONNECT_TIMEOUT=10
  pg_isready --quiet --username="\${user:-postgres}" --dbname="$database"
  [ $? != 1 ] || exit ${loginScriptExitCodes.starting}
  [ -z "$admin" ] || login postgres "$admin"
  [ -z "$user" ] || login "$user" "$password"
  login postgres "$password"
  login "" "$password"
done
exit ${loginScriptExitCodes.noLogin}`

/** The login script for MariaDB and MySQL. It tries root first, because other users see only their own databases. */
const mariadbScript = `${preamble}
client=$(command -v mariadb || command -v mysql) || exit ${loginScriptExitCodes.noClient}
admin=$(setting MARIADB_ROOT_USER MYSQL_ROOT_USER)
admin_password=$(setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
user=$(setting MARIADB_USER MYSQL_USER)
password=$(setting MARIADB_PASSWORD MYSQL_PASSWORD)
login() {
  export MYSQL_PWD="$2"
  set -- "$client" --no-defaults --host="$host" "$address" --user="$1" --database="$database" --connect-timeout=10 \\
    --batch --raw --skip-column-names --binary-mode --default-character-set=utf8mb4
  "$@" < /dev/null > /dev/null && exec "$@"
}
for address; do
  case $address in --socket=*) host=localhost ;; *) host=127.0.0.1 ;; esac
  [ -z "$admin_password" ] || login "\${admin:-root}" "$admin_password"
  login "\${admin:-root}" ""
  [ -z "$user" ] || login "$user" "$password"
done
exit ${loginScriptExitCodes.noLogin}`
