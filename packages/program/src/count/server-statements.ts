// Runs the statements of the count through a database client. The client runs like a command of `instar exec`. So its output goes only to
// the count, and never to a log. That also works in a rehearsal that mutes all other output (R23).
//
// A scan of a large table prints nothing for a long time. So after each period of silence, a second client asks the server whether that
// scan is still running. The count ends only if it is not.

import { addAbortSignal } from 'node:stream'
import type { DeclaredRows, InventoryGap } from '@instar/formats'
import type { RunningCommand } from '@instar/sandbox'
import { awaitCommandExit } from '../launch/job.js'
import { loginScriptExitCodes } from './server-clients.js'
import type { SqlDialect } from './sql-dialects.js'

/** How to run queries on one database server, and within which limits. */
export interface DatabaseServerAccess {
  readonly dialect: SqlDialect
  /** Starts a client that runs the statements on its standard input. */
  readonly start: (database?: string) => Promise<Pick<RunningCommand, 'streams' | 'exited' | 'kill'>>
  /**
   * Returns the free disk space for the files that an overlay copies into its writable layer during the count. Absent if the count causes
   * no such copies.
   */
  readonly measureRoomBytes?: (() => Promise<number>) | undefined
  readonly signal: AbortSignal
  /** The remaining budget for output, which all clients of one server share. */
  bytesLeft: number
  /** The length of a period of silence. */
  readonly silenceMs: number
  readonly declared: readonly DeclaredRows[]
}

const checkServer = "Read the database server's output with `instar log`."
const checkMachine = 'Check the free memory and the load of this machine.'

/** The reasons why data could not be counted. None quotes the output of a database client. */
export const omissions = {
  noClient: { kind: 'unreadable', cause: 'the database server has no client beside it' },
  noLogin: { kind: 'unreadable', cause: 'the database server accepts no login from its environment variables' },
  failed: { kind: 'unreadable', cause: 'the database client has failed' },
  unreadable: { kind: 'unreadable', cause: 'the database user may not read all its rows' },
  tooLarge: { kind: 'inapplicable', cause: 'the database server has too many databases or columns' },
  several: { kind: 'inapplicable', cause: 'the service runs several database servers' },
  starting: {
    kind: 'undecided',
    cause: 'the database server was still starting',
    remedy: 'Give its service a health check, or a longer start timeout.'
  },
  crashed: { kind: 'undecided', cause: 'the database server has crashed', remedy: checkServer },
  malformed: { kind: 'undecided', cause: 'the database client has printed an invalid response', remedy: checkServer },
  noRoom: {
    kind: 'undecided',
    cause: 'the disk has no room for a copy of the tables',
    remedy: 'Free twice the size of the database on the disk.'
  },
  stalled: {
    kind: 'undecided',
    cause: 'the database server has made no progress',
    remedy: 'Check whether the program holds a lock on a table.'
  },
  interrupted: { kind: 'undecided', cause: 'the database client was interrupted', remedy: checkMachine },
  notStarted: { kind: 'undecided', cause: 'the database client could not be started', remedy: checkMachine }
} as const satisfies Record<string, Omit<InventoryGap, 'name'>>

/** Ends the count of a database or a server. */
export class NotCountedError extends Error {
  constructor(readonly reason: keyof typeof omissions) {
    super(omissions[reason].cause)
  }
}

/** The exit code of psql after it has lost its connection. */
const connectionLostCode = 2
/** The exit code that a sandbox reports for a command that SIGKILL has ended. */
const killedCode = 137

/** Runs statements in a new session, and returns their output. @throws NotCountedError */
export async function runStatements(
  access: DatabaseServerAccess,
  statements: string,
  database?: string
): Promise<string> {
  const [stalled, done] = [new AbortController(), new AbortController()]
  const askServer = async (): Promise<void> => {
    const signal = AbortSignal.any([access.signal, done.signal, AbortSignal.timeout(access.silenceMs)])
    const asked = outputs
    const response = await runClient({ ...access, signal }, access.dialect.busySessions, database).catch(() => '')
    if (done.signal.aborted) return
    if (Number(response) > 0 || outputs > asked) watchdog.refresh()
    else stalled.abort()
  }
  const watchdog = setTimeout(() => void askServer(), access.silenceMs)
  let outputs = 0
  const onOutput = (bytes: number): void => {
    outputs++
    watchdog.refresh()
    access.bytesLeft -= bytes
    if (access.bytesLeft < 0) throw new NotCountedError('tooLarge')
  }
  try {
    const signal = AbortSignal.any([access.signal, stalled.signal])
    return await runClient({ ...access, signal }, statements, database, onOutput)
  } catch (thrown) {
    throw stalled.signal.aborted ? new NotCountedError('stalled') : thrown
  } finally {
    done.abort()
    clearTimeout(watchdog)
  }
}

async function runClient(
  { dialect, signal, start }: DatabaseServerAccess,
  statements: string,
  database: string | undefined,
  onOutput = createShortOutputLimit()
): Promise<string> {
  signal.throwIfAborted()
  const client = await start(database)
  const { stdin, stdout, stderr } = client.streams
  // Ignore errors of the pipes, because the exit code reports any failure.
  for (const stream of [stdin, stderr]) stream?.on('error', () => undefined)
  stderr?.resume()
  stdin?.end(`${dialect.settings}\n${statements}\n`)
  const chunks: Buffer[] = []
  const collect = async (): Promise<void> => {
    for await (const chunk of stdout === null ? [] : (addAbortSignal(signal, stdout) as AsyncIterable<Buffer>)) {
      onOutput(chunk.length)
      chunks.push(chunk)
    }
  }
  try {
    const [{ code }] = await Promise.all([awaitCommandExit(client, signal), collect()])
    if (code === 0) return Buffer.concat(chunks).toString()
    if (code === null || code === connectionLostCode || code === killedCode) throw new NotCountedError('interrupted')
    const reasons = Object.keys(loginScriptExitCodes) as Array<keyof typeof loginScriptExitCodes>
    throw new NotCountedError(reasons.find(each => loginScriptExitCodes[each] === code) ?? 'failed')
  } finally {
    await client.kill()
    for (const stream of [stdin, stdout, stderr]) stream?.destroy()
  }
}

function createShortOutputLimit(): (bytes: number) => void {
  let bytesLeft = 1024
  return bytes => {
    if ((bytesLeft -= bytes) < 0) throw new NotCountedError('malformed')
  }
}
