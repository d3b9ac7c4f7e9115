// Checks whether the servers of a program's databases respond. The check needs no client tool and no password, because any response is enough.

import { once } from 'node:events'
import { connect } from 'node:net'
import type { DatabaseCheckOutcome } from '@instar/core'
import { errorCodeOf, listDatabaseVolumes, toDatabaseBinding, type Program } from '@instar/formats'
import type { HostAndPort } from '@instar/driver'
import type { ConfigValues } from '@instar/simulator-runtime'

type DeclaredVolumes = Pick<Program, 'volumes'>

interface DatabaseServer {
  readonly name: string
  readonly address: string
  readonly isOwn: boolean
  readonly place: HostAndPort | { readonly path: string }
  /** The startup message that the check sends to a PostgreSQL server. Undefined for other servers, which only have to accept a connection. */
  readonly greeting: Buffer | undefined
}

const responseTimeoutMs = 5000
/** These errors have a local cause, such as too many open files. They do not mean that the server is down. */
const localErrorCodes = new Set<unknown>(['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS', 'EACCES', 'EPERM'])

/** Finds the databases of a program that are down. */
export class DatabaseHealthChecker {
  readonly #config: () => ConfigValues
  /** The addresses of servers that responded while the program was not running. The program therefore does not start these servers itself. */
  readonly #outside = new Set<string>()

  constructor(config: () => ConfigValues) {
    this.#config = config
  }

  /** Records which shared databases run independently of the program. Call it right before the program starts. Never rejects. */
  async beforeStart(program: DeclaredVolumes): Promise<void> {
    const shared = listDatabaseServers(program, this.#config()).filter(
      each => !each.isOwn && !this.#outside.has(each.address)
    )
    await Promise.all(shared.map(async each => (await isServerResponding(each)) && this.#outside.add(each.address)))
  }

  /**
   * Reports the first database that does not respond. It skips a server that the program may start itself. Otherwise the peer would wait
   * for ever for that server before it starts the program. An own (not shared) database is always checked, since the peer must be able to
   * dump it while the program is stopped. Never rejects.
   */
  async check(program: DeclaredVolumes, only?: 'own'): Promise<DatabaseCheckOutcome> {
    const of = 'checkDatabases'
    for (const server of listDatabaseServers(program, this.#config()))
      if (
        (server.isOwn || (only === undefined && this.#outside.has(server.address))) &&
        !(await isServerResponding(server))
      )
        return { of, ok: false, silent: server.name }
    return { of, ok: true }
  }
}

/** Lists the hosts and ports of a program's databases. */
export function listDatabaseAddresses(program: DeclaredVolumes, values: ConfigValues): HostAndPort[] {
  return listDatabaseServers(program, values).flatMap(({ place }) => ('port' in place ? place : []))
}

/** Lists the databases whose URL names exactly one server. */
function listDatabaseServers(program: DeclaredVolumes, values: ConfigValues): DatabaseServer[] {
  return listDatabaseVolumes(program).flatMap(([name, { kind }]) => {
    const binding = toDatabaseBinding(values[`database.${name}`])
    const target = binding && resolveServerAddress(binding.address, kind === 'postgresql')
    return binding === undefined || target === undefined ? [] : { name, ...binding, ...target }
  })
}

function resolveServerAddress(
  address: string,
  isPostgresql: boolean
): Pick<DatabaseServer, 'place' | 'greeting'> | undefined {
  const form = /^[^:]+:\/\/(?:([^@/]*)@)?(?:\[([^\]]+)\]|([^:/?,]*))(?::(\d+))?(?:\/([^?]*))?(?:\?(.*))?$/
  const match = form.exec(address)
  if (match === null) return undefined
  const [, user = '', ipv6, named = '', port = isPostgresql ? '5432' : '', database = '', query = ''] = match
  const given = new URLSearchParams(`host=${ipv6 ?? named}&port=${port}&user=${user}&dbname=${database}&${query}`)
  const last = (key: string): string => given.getAll(key).at(-1) ?? ''
  const [host, number] = [last('hostaddr') || last('host'), Number(last('port'))]
  const isPlain = /^[^,]+$/.test(host) && !given.has('service') && last('sslnegotiation') !== 'direct'
  if (!isPlain || !Number.isInteger(number) || number < 1 || number > 65_535) return undefined
  if (!isPostgresql) return host.startsWith('/') ? undefined : { place: { host, port: number }, greeting: undefined }
  const place = host.startsWith('/') ? { path: `${host}/.s.PGSQL.${number}` } : { host, port: number }
  return { place, greeting: buildStartupMessage(last('user') || 'postgres', last('dbname')) }
}

/** Returns the StartupMessage of version 3.0 of PostgreSQL's protocol. */
function buildStartupMessage(user: string, database: string): Buffer {
  const message = Buffer.from(`\0\0\0\0\0\x03\0\0user\0${user}\0database\0${database}\0\0`)
  message.writeUInt32BE(message.length)
  return message
}

async function isServerResponding({ place, greeting }: DatabaseServer): Promise<boolean> {
  const signal = AbortSignal.timeout(responseTimeoutMs)
  const socket = connect(place)
  // A proxy accepts the connection even if its server is down, and then closes it. So a close counts as an error.
  socket.on('end', () => socket.destroy(new Error('the connection has ended'))).on('error', () => undefined)
  try {
    await once(socket, 'connect', { signal })
    if (greeting === undefined) return true
    socket.write(greeting)
    const [reply] = (await once(socket, 'data', { signal })) as [Buffer]
    // The error code 57P03 means that PostgreSQL is starting, recovering or shutting down.
    return !reply.includes('\0C57P03\0')
  } catch (thrown) {
    return localErrorCodes.has(errorCodeOf(thrown))
  } finally {
    socket.destroy()
  }
}
