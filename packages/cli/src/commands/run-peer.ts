import { defined, hasService } from '@instar/core'
import type { Peer, PeerOptions } from '@instar/node'
import { readControlAccess, type ControlEvent } from '@instar/node/control'
import { createControlClient } from '../control/control-client.js'
import { interruptedExitCode } from '../exit-code.js'
import { copyToJournal, maybeReportReady } from '../install/report-to-systemd.js'
import type { Io, Output } from '../io.js'
import { countsText, createEventLines } from '../output/status-text.js'
import { keepTicksFast } from './fast-ticks.js'
import { limitYoungGeneration } from './young-generation.js'

/** `bundle-loader.mjs` has cached the compiled code by this time. */
const codeCachedAfterMs = 3100

/** Runs a peer until it stops. Calls `restart` if it has stopped for another release of Instar. */
export async function runPeer(io: Io, peerOptions: PeerOptions, restart?: () => void): Promise<void> {
  keepTicksFast()
  // Install the signal handlers first, so that a signal during the start also stops the peer in order.
  const firstInterrupt = Promise.withResolvers<undefined>()
  let interrupts = 0
  const release = io.onInterrupt(() => {
    if (++interrupts > 1) return io.exit(interruptedExitCode)
    io.line('Stopping after the running calls have ended. Press Ctrl-C again to stop immediately.')
    firstInterrupt.resolve(undefined)
  })
  try {
    // Load the large node package only here, so that all other commands start quickly.
    const { createPeer } = await import('@instar/node')
    const onLog = usesJournal(io) ? (line: string) => copyToJournal(line, io) : undefined
    const peer = await createPeer({ ...peerOptions, ...defined({ onLog }) })
    // The peer can fail before the `await` below. Without this handler, Node would then end the process.
    peer.stopped.catch(() => undefined)
    // Ignore errors of `stop` here, because `peer.stopped` reports them too.
    firstInterrupt.promise.then(() => peer.stop()).catch(() => undefined)
    if (interrupts === 0) {
      await serve(peer, peerOptions.dataDirectory, io).catch((thrown: unknown) => {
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

function usesJournal(io: Io): boolean {
  return io.isJournal === true && !io.isJson
}

async function serve(peer: Peer, dataDirectory: string, output: Io): Promise<void> {
  await peer.start()
  // Do not wait, because the peer's first events would be missed.
  void maybeReportReady(output)
  setTimeout(limitYoungGeneration, codeCachedAfterMs, () => peer.isDownloading()).unref()
  await introduce(
    dataDirectory,
    defined({ http: peer.httpUrl(), tcp: peer.tcpUrl(), metrics: peer.metricsUrl() }),
    output
  )
  // The journal gets these warnings from the log.
  for (const warning of usesJournal(output) ? [] : peer.warnings())
    output.result({ type: 'warning', warning }, () => output.style('yellow', `! ${warning}`))
  await Promise.race([peer.stopped, follow(dataDirectory, output)])
}

async function introduce(
  dataDirectory: string,
  urls: { http?: string; tcp?: string; metrics?: string },
  output: Io
): Promise<void> {
  const client = createControlClient(await readControlAccess(dataDirectory))
  const [status, ticket] = [await client.status(), await client.ticket()]
  const { peer, name, network, addresses, running } = status
  const shown = { peer, name, network, class: status.class, addresses, running: running.version, ticket }
  output.result({ ...shown, ...urls }, () => [
    `peer     ${peer}`,
    `name     ${name}`,
    status.joined
      ? `class    ${status.class}, ${hasService(status) ? `version ${status.runs ?? running.version}` : 'so it runs no service'}`
      : 'joining  it asks other peers for the current version',
    ...addresses.map(address => `address  ${address}`),
    ...Object.entries(urls).map(([kind, url]) => `${kind.padEnd(9)}${url}`),
    `ticket   ${ticket}`,
    `         (no secret; to admit new peers: instar ticket --data ${dataDirectory} --keys <dir>)`,
    usesJournal(output)
      ? []
      : [
          '',
          `Press Ctrl-C to stop. To see its status, run in another terminal: instar status --data ${dataDirectory}`,
          ''
        ]
  ])
}

/** Prints the peer's events. Skips `problem` events, because `status` events report the same problems. */
async function follow(dataDirectory: string, output: Io): Promise<void> {
  const client = createControlClient(await readControlAccess(dataDirectory))
  const lineOf = createEventLines(output)
  const printProblems = createProblemPrinter(output)
  const printPeers = createPeerSummary(output)
  for await (const event of client.events()) {
    if (!output.isJson) await output.names.refresh(client)
    if (event.type === 'status') {
      printProblems(event.status.problems, event.at)
      printPeers(event)
    }
    if (event.type === 'problem' || event.type === 'status') continue
    const text = lineOf(event)
    if (output.isJson || text !== undefined) output.result(event, () => text ?? '')
  }
}

/** Some problems last only for a moment, for example between the arrival of a release and that of its timestamp. */
const problemDelayMs = 3000

/** Prints each problem once, if it lasts. */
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
        usesJournal(output)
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
function createPeerSummary(output: Output): (event: Extract<ControlEvent, { type: 'status' }>) => void {
  let last = ''
  let lastMs = -Infinity
  return ({ at, status: { peers, peerCounts } }) => {
    const text = countsText(peerCounts, output)
    if (peerCounts.known <= peers.length || text === last || Date.parse(at) - lastMs < summaryEveryMs) return
    last = text
    lastMs = Date.parse(at)
    output.line(`${at.slice(11, 23)} peers: ${text}`)
  }
}
