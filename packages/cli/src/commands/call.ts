import { once } from 'node:events'
import { resolve } from 'node:path'
import { inspect } from 'node:util'
import { noServiceClassName } from '@instar/core'
import { formatDuration, InstarError, maybeParseJson, omitUndefined, shortenPeerId, type Json } from '@instar/formats'
import {
  toJsonText,
  type ContractRequest,
  type PeerContractResponse,
  type WatchedResult,
  type WatchQuery
} from '@instar/node/control'
import type { Client } from '@instar/client'
import { readInputFile } from '../files.js'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import type { CommandOutput, Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import { parseVersion } from '../options/values.js'
import { markColourCodesAsTrusted, type OutputLines } from '../output/lines.js'
import { resolvePeerId } from '../control/resolve-peer.js'
import { watchQueryAcrossRestarts } from '../control/watch-query.js'

interface Options extends PeerCommandOptions {
  readonly ticket?: string
  readonly peer?: string
  readonly atVersion?: number
  readonly class?: string
  readonly watch?: true
}

/** Extra time to wait after the call's timeout, so that the peer's own timeout error can arrive. */
const timeoutGraceMs = 1000

export function addCallCommand(program: CliCommand): void {
  const command = program
    .command('call')
    .argument(
      '[method]',
      'a method of the class; without it, the command lists the methods, and says which are refused'
    )
    .argument('[args...]', 'the arguments, each as JSON; an argument that is not valid JSON is passed as a string')
    .description(
      'Calls a method of the service, through the local peer, or with --ticket as a client. You can call any version that the target peer serves. During an upgrade, the call waits or is retried until the timeout. Even with retries, the method runs only once.'
    )
    .option(
      '--peer <peer>',
      'the name or id of the peer to call (default: the local peer, or the peer that --ticket names; with --class, any peer of that class)'
    )
    .option(
      '--at-version <version>',
      'the version to call (default: the version that the local peer runs)',
      parseVersion
    )
    .option('--class <name>', 'call any reachable peer that runs this class')
    .option(
      '--ticket <file>',
      'call without a local peer, with the connection string or ticket in this file; - reads standard input'
    )
    .option(
      '--watch',
      'print one line for each new result of a query, until Ctrl-C; --timeout limits only the wait for the first'
    )
    .notWith('--ticket', ['--data'])
    .examples(
      'instar call insert 7',
      'instar call contains 7 --peer berlin',
      'instar call insertColor 7 red --at-version 2',
      `instar call put '{"key":"a"}' --json`,
      'instar call --at-version 2',
      'instar call size --watch',
      'instar call contains 7 --ticket shop.ticket'
    )
    .run(async (io, method: string | undefined, args: readonly string[], options: Options) => {
      if (options.watch) return watchQuery(method, args.map(parseArgument), options, io)
      if (method === undefined) {
        const contract = await requestFromPeer(options, io, (client, target) => client.contract(target))
        io.result(contract, () => formatContract(contract, io))
        return
      }
      const response = await requestFromPeer(options, io, (client, target) =>
        client.call({ ...target, method, args: args.map(parseArgument) })
      )
      io.result(response, () => {
        const where = `v${response.version} at ${shortenPeerId(response.peer)}, ${formatDuration(response.durationMs)}`
        // `inspect` escapes control characters in the result. So all colour codes in its output come from
        // `inspect` itself and are safe to print.
        const result = inspect(response.result, { depth: 10, breakLength: 100, compact: 10, colors: io.hasColours })
        const lines = markColourCodesAsTrusted(result).split('\n')
        return [...lines.slice(0, -1), `${lines.at(-1) ?? ''}  ${io.style('dim', `(${where})`)}`]
      })
    })
  command.timeout('10s')
}

async function watchQuery(method: string | undefined, args: readonly Json[], options: Options, io: Io): Promise<void> {
  if (method === undefined)
    throw new InstarError('BadInput', '--watch needs the name of a query: `instar call` without it lists the methods.')
  const query = { method, args, timeoutMs: options.timeout, version: options.atVersion, class: options.class }
  if (options.ticket !== undefined)
    return requestAsClient(options.ticket, options, io, client =>
      printResults(signal => client.watch(query, signal), io)
    )
  const status = await withControlClient(options, io, client =>
    options.peer === undefined ? client.status() : client.wholeStatus()
  )
  const peer = options.peer === undefined ? undefined : resolvePeerId(options.peer, status)
  const withGrace = { ...options, timeout: options.timeout + timeoutGraceMs }
  return printResults(signal => watchQueryAcrossRestarts({ ...query, peer }, withGrace, io, signal), io)
}

/** Prints one line for each result, until Ctrl-C. */
async function printResults(results: (signal: AbortSignal) => AsyncIterable<WatchedResult>, io: Io): Promise<void> {
  const interrupted = new AbortController()
  const { signal } = interrupted
  const stopListening = io.onInterrupt(() => interrupted.abort())
  // Print each result in full, because a truncated result could hide the part that has changed.
  const wholeLine = { depth: null, maxArrayLength: null, maxStringLength: null, breakLength: Infinity, compact: true }
  try {
    for await (const event of results(signal)) {
      io.result(event, () => {
        const result = markColourCodesAsTrusted(inspect(event.result, { ...wholeLine, colors: io.hasColours }))
        return event.isReset ? `${result}  ${io.style('yellow', '(reset: the state has gone back)')}` : result
      })
      if (io.streams?.stdout.writableNeedDrain === true) await once(io.streams.stdout, 'drain', { signal })
    }
  } catch (thrown) {
    if (!signal.aborted) throw thrown
  } finally {
    stopListening()
  }
}

/** Makes a request to the peer, version and class that the options select. */
function requestFromPeer<T>(options: Options, io: Io, request: PeerRequest<T>): Promise<T> {
  if (options.ticket !== undefined) return requestAsClient(options.ticket, options, io, request)
  return withControlClient({ ...options, timeout: options.timeout + timeoutGraceMs }, io, async client => {
    const peer = options.peer === undefined ? undefined : resolvePeerId(options.peer, await client.wholeStatus())
    return request(client, { timeoutMs: options.timeout, peer, version: options.atVersion, class: options.class })
  })
}

type CallClient = Pick<ControlClient, 'call' | 'contract'>
type TicketCallClient = CallClient & { watch(query: WatchQuery, signal: AbortSignal): AsyncIterable<WatchedResult> }
type PeerRequest<T, Through = CallClient> = (client: Through, target: ContractRequest) => Promise<T>

async function requestAsClient<T>(
  file: string,
  options: Options,
  io: Io,
  request: PeerRequest<T, TicketCallClient>
): Promise<T> {
  const ticket = await readTicket(file, io)
  const { connect } = await import('@instar/client')
  const client = await connect({ ticket, timeouts: { connectMs: options.timeout, callMs: options.timeout } })
  try {
    const { peer, running = 1 } = await choosePeer(client, options)
    const at = { version: options.atVersion ?? running, ...omitUndefined({ className: options.class }) }
    const calls: TicketCallClient = {
      contract: async () => ({ ...(await client.describe(peer, at)), peer }),
      async call({ method, args }) {
        const startedMs = performance.now()
        const result = JSON.parse(toJsonText(await client.call(peer, { ...at, method, args }))) as Json
        return { peer, version: at.version, durationMs: performance.now() - startedMs, result }
      },
      async *watch({ method, args }, signal) {
        const { class: className = '' } = await client.hello(peer, { signal })
        for await (const { value, ...event } of client.watch(peer, { ...at, className, method, args, signal }))
          yield { result: JSON.parse(toJsonText(value)) as Json, ...event, peer, class: className, version: at.version }
      }
    }
    return await request(calls, { timeoutMs: options.timeout })
  } finally {
    await client.close()
  }
}

async function readTicket(file: string, io: Io): Promise<string> {
  if (file === '-') return io.canAsk ? io.askSecret('Connection string or ticket: ') : io.readLine()
  if (/^instar[1_][\w-]{43}/.test(file))
    throw new InstarError(
      'BadInput',
      'Other users of this machine can read command lines: give --ticket a file with the connection string, or - for standard input.'
    )
  return (await readInputFile(resolve(io.cwd, file))).toString()
}

/** Returns the first reachable member that matches `--peer` and `--class`. Without these options, returns the peer that issued the ticket. */
async function choosePeer(client: Client, options: Options): Promise<{ peer: string; running: number | undefined }> {
  const idSuffix = options.peer?.replace(/^…/, '') ?? ''
  const signal = AbortSignal.timeout(options.timeout)
  // Use a complete peer id directly. The client can look up such an id even if no other peer has reported it.
  const candidates = /^\w{52}$/.test(idSuffix)
    ? [{ peer: idSuffix }]
    : client.peers().filter(({ peer, isMember }) => isMember && peer.endsWith(idSuffix))
  // Without `--peer` and `--class`, try only the peer that issued the ticket. Each peer has its own state, so a silent fallback to another
  // peer would use different data.
  const isOwn = options.peer === undefined && options.class === undefined
  for (const { peer } of isOwn ? candidates.slice(0, 1) : candidates) {
    // Ignore a peer that cannot be reached, because the next candidate may match.
    const hello = await client.hello(peer, { signal }).catch(() => undefined)
    if (hello?.class === noServiceClassName && isOwn)
      throw new InstarError(
        'BadInput',
        'The peer that --ticket names has no service: choose another with --peer or --class.'
      )
    if (hello !== undefined && (options.class ?? hello.class) === hello.class) return { peer, running: hello.running }
  }
  const known = client
    .peers()
    .filter(({ isMember }) => isMember)
    .map(({ peer }) => shortenPeerId(peer))
  const what = isOwn
    ? 'The peer that --ticket names cannot be reached: try again, or choose another with --peer'
    : 'No reachable peer fits --peer and --class'
  throw new InstarError('Unreachable', `${what}. A client knows peers only by their ids: ${known.join(', ')}.`)
}

const roleDescriptions = {
  object: 'the object itself',
  past: 'a past simulation object',
  future: 'a future simulation object'
} as const

function formatContract(
  { className, version, role, peer, methods }: PeerContractResponse,
  output: CommandOutput
): OutputLines {
  const rows = methods.map(({ name, kind, disallowed }) => [
    name,
    kind,
    disallowed === undefined ? '' : output.style('yellow', `disallowed: ${disallowed}`)
  ])
  return [
    `${className} v${version} at ${shortenPeerId(peer)}, served by ${roleDescriptions[role]}`,
    '',
    output.table(['METHOD', 'KIND', ''], rows)
  ]
}

function parseArgument(text: string): Json {
  const parsed = maybeParseJson(text) as Json | undefined
  // Pass an argument that is not valid JSON as a string. This saves users from quoting strings twice, for the shell and for JSON.
  return parsed === undefined ? text : parsed
}
