// The names of data whose loss is only reported (docs/concepts/health.md#the-count).

/** Matches the paths of backups. Many programs copy their database before a migration, and delete older copies. */
export const backupPath = /backup|[._-](bak|old|orig)(?![a-z])/i

/** The tables in which migration tools record their own progress. A release that squashes its migrations, or changes its tool, shrinks them. */
const bookkeepingTable = new RegExp(
  `(^|\\.)_*(${[
    '(schema|data|django|knex|prisma|drizzle|sqlx|diesel_schema|seaql|gorp|typeorm|mikro_orm|pg)?_?migrations(_lock)?',
    'kysely_migration(_lock)?',
    '(alembic|goose_db|schema)_version',
    'flyway_schema_history',
    'databasechangelog(lock)?',
    'doctrine_migration_versions',
    'atlas_schema_revisions',
    'ar_internal_metadata',
    'efmigrationshistory',
    'sequelizemeta',
    'phinxlog'
  ].join('|')})$`,
  'i'
)

/** Whether the name of a table, a path or a collection has a whole word that marks a cache, sessions or temporary data. */
export function nameSuggestsTemporaryData(name: string): boolean {
  return hasWord(name, /^(cache[sd]?|sessions?|tmp|temp|temporary)$/)
}

/** Whether a column holds a cache or a session. The word `temp` does not count here, because it often means a temperature. */
export function isTemporaryColumn(name: string): boolean {
  return hasWord(name, /^(cache[sd]?|sessions?)$/)
}

/** Whether a table belongs to a known migration tool. */
export function isBookkeepingTable(name: string): boolean {
  return bookkeepingTable.test(name)
}

function hasWord(name: string, word: RegExp): boolean {
  const words = name.replace(/([a-z\d])([A-Z])/g, '$1 $2').toLowerCase()
  return words.split(/\P{L}+/u).some(each => word.test(each))
}
