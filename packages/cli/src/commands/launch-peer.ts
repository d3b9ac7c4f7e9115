// Chooses which release of Instar runs a peer: the release installed on the machine, or a release that an update has delivered over the
// network. A delivered release is used only to run the peer, and never for other commands.

import { fileURLToPath } from 'node:url'
import { hasService } from '@instar/core'
import { errorCodeOf, InstarError, omitUndefined } from '@instar/formats'
import type { Peer, PeerOptions } from '@instar/node'
import {
  assertNotRootInUserDirectory,
  instarVersion,
  readControlApiAccess,
  type ControlEvent
} from '@instar/node/control'
import { withControlClient } from '../control/connect.js'
import { createControlClient, type ControlClient } from '../control/control-client.js'
import { drivers } from '../drivers.js'
import { interruptedExitCode } from '../exit-code.js'
import { copyLogLineToJournald, maybeNotifySystemdReady } from '../install/report-to-systemd.js'
import { passphraseEnvVariable, type CommandOutput, type Io } from '../io.js'
import type { VerboseOptions } from '../options/global.js'
import { createEventFormatter, formatPeerCounts } from '../output/status-text.js'
import { keepNextTickFast } from './fast-ticks.js'
import { limitV8YoungGeneration } from './young-generation.js'

type PeerIo = Io & { readonly isVerbose: boolean }

/** A peer exits with this code to make the launcher script (`launcher.sh`) start it again. */
const restartExitCode = 75
const statusTimeoutMs = 5000

/**
 * Runs a peer in this process, or replaces this process with the launcher script, which supervises a peer that updates Instar by itself.
 * @param keyWords the command-line arguments for the online keys. The peer does not store these arguments
 */
export async function launchPeer(
  given: Io,
  options: PeerOptions,
  keyWords: readonly string[],
  { verbose }: VerboseOptions
): Promise<void> {
  const io = { ...given, isVerbose: verbose === true }
  const { isSelfUpdateEnabled, clearStartMarkerOnEnvironmentError, shouldLaunchNewerInstar, summarisePeerData } =
    await import('@instar/node')
  const { dataDirectory, onlineKeys, ...remembered } = options
  const { INSTAR_RUNS_AS: role, INSTAR_OPTIONS: passed = '{}', [passphraseEnvVariable]: passphrase, ...others } = io.env
  if (role === 'rehearsal') {
    io.out(`Instar ${instarVersion} ${await summarisePeerData(dataDirectory)}`)
    return
  }
  if (role === 'installed' || role === 'current' || role === 'candidate') {
    const all = { ...(JSON.parse(passed) as object), ...options, runsAs: role } as const
    return runPeer(io, all, () => io.exit(restartExitCode)).catch(async (thrown: unknown) => {
      await clearStartMarkerOnEnvironmentError(dataDirectory, thrown)
      throw thrown
    })
  }
  const { becomeScript } = io
  if (becomeScript === undefined || !(await isSelfUpdateEnabled(options))) return runPeer(io, options)

  const inBin = (name: string): string => fileURLToPath(new URL(`../../bin/${name}`, import.meta.url))
  const launcher = [inBin('launcher.sh'), dataDirectory, process.execPath, inBin('instar.js')]
  const launcherArguments = [
    ...launcher,
    'peer',
    'start',
    '--data',
    dataDirectory,
    ...keyWords,
    ...(io.isJson ? ['--json'] : [])
  ]
  // The launcher may run a release of Instar that an update has delivered. Pass it the passphrase only if it needs the passphrase to open
  // the online keys.
  const env = omitUndefined({ ...others, [passphraseEnvVariable]: onlineKeys && passphrase }) as Record<string, string>
  if (!(await shouldLaunchNewerInstar(options)))
    return runPeer(io, { ...options, runsAs: 'installed' }, () => becomeScript(launcherArguments, env))
  // Refuse to run as root in another user's data directory, because the launcher would execute that user's files as root.
  assertNotRootInUserDirectory(dataDirectory, dataDirectory)
  await assertNotRunning(dataDirectory, io)
  becomeScript(launcherArguments, { ...env, INSTAR_OPTIONS: JSON.stringify(remembered) })
}

/**
 * Throws if a peer already runs in this data directory. A second launcher script would fail to start the peer there, and would mistake
 * these failures for crashes of the Instar release that is on trial.
 */
async function assertNotRunning(data: string, io: Io): Promise<void> {
  const isRunning = await withControlClient({ data, timeout: statusTimeoutMs }, io, client => client.status()).then(
    () => true,
    (thrown: unknown) => errorCodeOf(thrown) === 'Timeout'
  )
  if (isRunning)
    throw new InstarError('DataDirectoryInUse', `The data directory ${data} is in use: stop its peer first.`)
}

/** This long after the process has started, `bundle-loader.mjs` has finished caching the compiled code. */
const codeCachedAfterMs = 3100

/** Runs a peer until it stops. Calls `restart` if the peer has stopped in order to restart with another release of Instar. */
async function runPeer(io: PeerIo, peerOptions: PeerOptions, restart?: () => void): Promise<void> {
  keepNextTickFast()
  // Install the signal handlers first, so that a signal during the start also stops the peer gracefully.
  const firstInterrupt = Promise.withResolvers<undefined>()
  let interrupts = 0
  const release = io.onInterrupt(() => {
    if (++interrupts > 1) return io.exit(interruptedExitCode)
    io.line('Stopping after the running calls and migrations have ended. Press Ctrl-C again to stop immediately.')
    firstInterrupt.resolve(undefined)
  })
  try {
    // Load the large node package only here, so that all other commands start quickly.
    const { createPeer } = await import('@instar/node')
    const onLog = logsToSystemdJournal(io) ? (line: string) => copyLogLineToJournald(line, io) : undefined
    const peer = await createPeer({ ...peerOptions, drivers, ...omitUndefined({ onLog }) })
    // The peer can fail before the `await` below. Without this handler, Node would then end the process.
    peer.stopped.catch(() => undefined)
    // Ignore errors of `stop` here, because `peer.stopped` reports them too.
    firstInterrupt.promise.then(() => peer.stop()).catch(() => undefined)
    if (interrupts === 0) {
      await startAndFollowPeer(peer, peerOptions.dataDirectory, io).catch((thrown: unknown) => {
        // If Ctrl-C interrupts the start, errors of the start are expected. `peer.stopped` still reports real failures.
        if (interrupts === 0 && !peer.wantsRestart) throw thrown
      })
    }
    await peer.stopped
    if (peer.wantsRestart) {
      io.result({ restarts: true }, () => 'Restarting with another release of Instar.')
      return restart?.()
    }
    io.result({ stopped: true }, () => 'Stopped.')
    // End the process explicitly, because timers of libp2p would keep it alive for another second.
    io.exit(0)
  } finally {
    release()
  }
}

function logsToSystemdJournal(io: Io): boolean {
  return io.isJournal === true && !io.isJson
}

async function startAndFollowPeer(peer: Peer, dataDirectory: string, output: PeerIo): Promise<void> {
  const { setHeapGrowth } = await import('@instar/node')
  // Set this timer before starting the peer, because the start can take a long time to load the roster.
  setTimeout(limitV8YoungGeneration, codeCachedAfterMs, peer, setHeapGrowth).unref()
  await peer.start()
  // Do not await the notification to systemd, because the command would miss the peer's first events while it waits.
  void maybeNotifySystemdReady(output)
  const client = createControlClient(await readControlApiAccess(dataDirectory))
  await printStartBanner(peer, client, dataDirectory, output)
  // Under systemd, skip these warnings, because the peer's log already sends them to the systemd journal.
  for (const warning of logsToSystemdJournal(output) ? [] : peer.warnings())
    output.result({ type: 'warning', warning }, () => output.style('yellow', `! ${warning}`))
  await Promise.race([peer.stopped, printPeerEvents(client, output)])
}

async function printStartBanner(
  local: Peer,
  client: ControlClient,
  dataDirectory: string,
  output: PeerIo
): Promise<void> {
  const urls = omitUndefined({ http: local.httpUrl(), tcp: local.tcpUrl(), metrics: local.metricsUrl() })
  const [status, ticket] = [await client.status(), await client.ticket()]
  const { peer, name, network, addresses, running } = status
  const shown = { peer, name, network, class: status.class, addresses, running: running.version, ticket }
  output.result({ ...shown, ...urls }, () => [
    // The holder of an admission key needs the id to admit a peer that has joined with a ticket.
    `peer     ${name}${output.isVerbose || !status.admission.admitted ? `  ${peer}` : ''}`,
    status.joined
      ? `class    ${status.class}, ${hasService(status) ? `version ${status.runs ?? running.version}` : 'so it runs no service'}`
      : 'joining  requesting the current version from other peers',
    ...addresses.map(address => `address  ${output.isVerbose ? address : address.replace(`/p2p/${peer}`, '')}`),
    ...Object.entries(urls).map(([kind, url]) => `${kind.padEnd(9)}${url}`),
    output.isVerbose ? `ticket   ${ticket}` : [],
    logsToSystemdJournal(output)
      ? []
      : [
          '',
          `Press Ctrl-C to stop. To see its status, run in another terminal: instar status --data ${dataDirectory}`,
          ''
        ]
  ])
}

/** Prints the peer's events. Skips `problem` events, because `status` events report the same problems. */
async function printPeerEvents(client: ControlClient, output: Io): Promise<void> {
  const formatEvent = createEventFormatter(output)
  const printProblems = createProblemPrinter(output)
  const printPeers = createPeerCountPrinter(output)
  for await (const event of client.events()) {
    if (!output.isJson) await output.names.refresh(client)
    if (event.type === 'status') {
      printProblems(event.status.problems, event.at)
      printPeers(event)
    }
    if (event.type === 'problem' || event.type === 'status') continue
    const text = formatEvent(event)
    if (output.isJson || text !== undefined) output.result(event, () => text ?? '')
  }
}

/**
 * A problem is printed only if it lasts this long. Some problems are brief, for example between the arrival of a release and the arrival of
 * its timestamp.
 */
const problemDelayMs = 3000

/** Returns a function that prints each problem once, as soon as the problem has lasted for `problemDelayMs`. With `--json`, there is no delay. */
function createProblemPrinter(output: Io): (problems: readonly string[], at: string) => void {
  const known = new Map<string, NodeJS.Timeout>()
  return (problems, at) => {
    for (const [problem, timer] of known) {
      if (problems.includes(problem)) continue
      clearTimeout(timer)
      known.delete(problem)
    }
    for (const problem of problems.filter(each => !known.has(each))) {
      const print = (): void =>
        logsToSystemdJournal(output)
          ? output.err(problem)
          : output.result({ type: 'problem', at, problem }, () => output.style('red', `! ${problem}`))
      known.set(problem, setTimeout(print, output.isJson ? 0 : problemDelayMs).unref())
    }
  }
}

const summaryEveryMs = 60_000

/**
 * Prints the peer counts when they change, at most once a minute. A large network needs this summary, because events report only some of
 * its peers.
 */
function createPeerCountPrinter(output: CommandOutput): (event: Extract<ControlEvent, { type: 'status' }>) => void {
  let last = ''
  let lastMs = -Infinity
  return ({ at, status: { peers, peerCounts } }) => {
    const text = formatPeerCounts(peerCounts, output)
    if (peerCounts.known <= peers.length || text === last || Date.parse(at) - lastMs < summaryEveryMs) return
    last = text
    lastMs = Date.parse(at)
    output.line(`${at.slice(11, 23)} peers: ${text}`)
  }
}
