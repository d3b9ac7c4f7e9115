// Privileges and settings are part of a state (R26). A dump describes them only as differences from a new database. So a restore first
// resets the privileges of all objects that it cannot drop and recreate.
//
// A dump also has the *properties* of the database itself: its owner, privileges, settings and connection limit. pg_restore applies these
// properties only if it creates the database, and it uses the database's old name. So this file rewrites their statements for the present
// database, and keeps only the statements that change something.

/** One statement about the database itself, split into the text before and after the database's name. */
interface DatabaseProperty {
  readonly head: string
  readonly tail: string
}

const identifier = String.raw`(?:(?:"[^"]*")+|\w+)`
const roleHead = `ALTER ROLE ${identifier} IN`
const propertyPattern = new RegExp(
  `^((?:CREATE|ALTER|${roleHead}|(?:GRANT|REVOKE) [A-Z, ]+ ON) DATABASE) (${identifier}) (.+)`,
  's'
)
const settingPattern = new RegExp(`^SET ${identifier}`)

/**
 * Returns a script that restores the saved properties of a database. The script skips, with a warning, each statement that the server does
 * not allow. A release connects as the same user as the script, so only an administrator can have changed such a property. An
 * administrator's change must not block a rollback.
 * @param saved a script of `pg_restore --create`, without objects
 * @param present such a script for the database as it is now
 */
export function buildDatabasePropertiesScript(saved: string, present: string): string {
  const [wanted, found] = [findProperties(saved), findProperties(present)]
  const toStatement = ({ head, tail }: DatabaseProperty): string => `${head} ${found.name} ${tail}`
  const without = (all: readonly DatabaseProperty[], others: readonly DatabaseProperty[]): DatabaseProperty[] =>
    all.filter(each => !others.map(toStatement).includes(toStatement(each)))
  const undone = without(found.settings, wanted.settings).flatMap(toReset)
  const statements = [...undone, ...without(wanted.settings, found.settings)].map(toStatement)
  const grants = wanted.grants.map(toStatement)
  if (grants.join() !== found.grants.map(toStatement).join())
    statements.push(buildPrivilegeResetSql(databasePrivilegesQuery), ...grants)
  return [...wanted.syntax, 'set client_min_messages = warning', ...statements.map(wrapWithWarningHandler), ''].join(
    ';\n'
  )
}

function findProperties(script: string) {
  // The first alternative skips white space, comments, and commands for psql.
  const parts = script.matchAll(/(?:\s|(?:--|\\).*)|((?:'[^']*'|"[^"]*"|[^;'"])+);/g)
  const statements = Array.from(parts, ([, statement = '']) => statement)
  const all = statements.map(statement => {
    const [, head = '', name = '', tail = ''] = propertyPattern.exec(statement) ?? []
    return { head, name, tail }
  })
  const name = all.find(each => each.head === 'CREATE DATABASE')?.name
  if (name === undefined) throw new Error('its dump names no database')
  return {
    name,
    syntax: statements.filter(each => /^SET (client_encoding|standard_conforming_strings) /.test(each)),
    settings: all.filter(each => each.head.startsWith('ALTER')),
    grants: all.filter(each => /^(GRANT|REVOKE)/.test(each.head))
  }
}

/** Returns the statements that reset a database property to its default. The database's owner needs no reset, because every dump sets the owner. */
function toReset({ head, tail }: DatabaseProperty): DatabaseProperty[] {
  if (tail.startsWith('CONNECTION LIMIT')) return [{ head, tail: 'CONNECTION LIMIT = -1' }]
  if (tail.startsWith('IS_TEMPLATE')) return [{ head, tail: 'IS_TEMPLATE = false' }]
  const setting = settingPattern.exec(tail)?.[0]
  return setting === undefined ? [] : [{ head, tail: `RE${setting}` }]
}

/**
 * Wraps a statement so that a missing privilege only causes a warning. A missing role or setting also causes only a warning. Either can be
 * missing when a backup is restored on another server.
 */
function wrapWithWarningHandler(statement: string): string {
  const block = `begin ${statement};
    exception when insufficient_privilege or undefined_object or invalid_name or invalid_parameter_value then
    raise warning 'A right or setting of the database was not restored, so ask its administrator: %', sqlerrm; end`
  return `do E'${block.replace(/['\\]/g, '$&$&')}'`
}

/**
 * Returns a statement that resets the privileges of some objects to their initial ACL.
 * @param objects a query with one row for each object. Its columns are the SQL text before GRANT, the SQL text after the privilege, the
 *   owner, the present ACL and the initial ACL
 */
function buildPrivilegeResetSql(objects: string): string {
  const difference = (verb: string, toGrantee: string, acl: string, other: string): string => `
    for command in select format('%s ${verb} %s %s ${toGrantee}', prefix, privilege_type, target,
        case grantee when 0 then 'public' else grantee::regrole::text end)
      from (${objects}) as objects (prefix, target, owner, present, initial),
        lateral (select * from aclexplode(nullif(${acl}, '{}')) except select * from aclexplode(nullif(${other}, '{}'))) as rights
      where present <> initial and pg_has_role(owner, 'usage')
    loop execute command; end loop;`
  return `do $$ declare command text; begin
    ${difference('revoke', 'from %s cascade', 'present', 'initial')}
    ${difference('grant', 'to %s', 'initial', 'present')}
  end $$`
}

const databasePrivilegesQuery = `select '', format('on database %I', datname), datdba, datacl, acldefault('d', datdba)
  from pg_database where datname = current_database()`

/**
 * Selects the database-wide default privileges, which would apply to each restored object. The defaults of a single schema are dropped with
 * that schema.
 */
const defaultPrivilegesQuery = `select 'alter default privileges for role ' || defaclrole::regrole, 'on ' || kind, defaclrole, defaclacl,
    acldefault(translate(letter, 'S', 's')::"char", defaclrole)
  from pg_default_acl join (values ('r', 'tables'), ('S', 'sequences'), ('f', 'functions'), ('T', 'types'), ('n', 'schemas'),
    ('L', 'large objects')) as kinds (letter, kind) on letter = defaclobjtype::text where defaclnamespace = 0`

/** Selects the privileges on PostgreSQL's own objects, which a release with a superuser can change. The schema pg_catalog has the id 11. */
const builtInPrivilegesQuery = `select '', target, owner, acl, coalesce(initprivs, acldefault(kind::"char", owner)) from (
    select tableoid, oid, 0, 'on ' || oid::regclass, 'r', relowner, relacl from pg_class where relnamespace = 11
    union all select pg_class.tableoid, oid, attnum, format('(%I) on %s', attname, oid::regclass), 'c', relowner, attacl
      from pg_class join pg_attribute on attrelid = oid where relnamespace = 11
    union all select tableoid, oid, 0, 'on routine ' || oid::regprocedure, 'f', proowner, proacl from pg_proc where pronamespace = 11
    union all select tableoid, oid, 0, 'on type ' || oid::regtype, 'T', typowner, typacl from pg_type where typnamespace = 11
    union all select tableoid, oid, 0, format('on language %I', lanname), 'l', lanowner, lanacl from pg_language where lanispl
    union all select tableoid, oid, 0, 'on schema pg_catalog', 'n', nspowner, nspacl from pg_namespace where oid = 11
  ) as objects (classoid, objoid, objsubid, target, kind, owner, acl) left join pg_init_privs using (classoid, objoid, objsubid)
  where acl is not null`

/** Resets the default privileges. Run it before a restore creates any object. */
export const resetDefaultPrivilegesSql = buildPrivilegeResetSql(defaultPrivilegesQuery)

/** Resets the privileges on PostgreSQL's own objects. Run it after all other objects are dropped. */
export const resetBuiltInPrivilegesSql = buildPrivilegeResetSql(builtInPrivilegesQuery)
