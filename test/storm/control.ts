// Gives a simulated peer the real control API, so that a test can run an operator's commands and read the metrics.
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { buildRoutingTable, type CoreEvent } from '@instar/core'
import { instarVersion } from '@instar/formats'
import { CallStatistics } from '@instar/gateway'
import type { HostProcessStats } from '@instar/host'
import { ControlServer } from '@instar/node'
import { createRetryCounters } from '@instar/rpc'
import { pino } from 'pino'
import { onTestFinished } from 'vitest'
import { certifiedAdmission } from '../../packages/core/test/claims.js'
import { network } from '../../packages/formats/test/descriptors.js'
import { PeerController, type PeerControllerInit } from '../../packages/node/src/operator/control/peer-control.js'
import { PeerMetrics } from '../../packages/node/src/operator/metrics/peer-metrics.js'
import { stateOf, type World } from './world.js'

/** The fields of the status that the simulation lacks, but that the commands read. */
const statusOutsideCore = {
  network,
  admission: { admitted: true, revoked: 0, excluded: [], groups: [] },
  audit: { seq: 1, hash: '' },
  expiries: []
}
const idleHost = { facades: [], calls: { running: 0, resent: 0 }, held: { calls: 0, total: 0 } }

/**
 * Creates a controller for the status, the operator commands, the policy and the metrics of a peer. Ten simulated seconds pass after each
 * command. The controller reads the real clock, so the durations in its explanations are wrong.
 *
 * @param isOwnOnly whether the peer is an ordinary member of a private network
 */
export function createController(world: World, at: number, isOwnOnly = false): PeerController {
  const peer = world.peers[at]!
  const init = {
    config: { policy: {} },
    engine: {
      get state() {
        return stateOf(peer)
      },
      input: (fact: CoreEvent) => peer.input(fact),
      waitUntilPersisted: async () => world.pass(10_000)
    },
    reporter: {
      ownVersions: () => world.status(peer).versions,
      status: () => ({ ...world.status(peer), ...statusOutsideCore })
    },
    history: { signersOf: () => [], failureAt: () => undefined, lastStepAtMs: () => 0 },
    credentials: { hidesOthersProblems: () => isOwnOnly },
    admission: { ownAdmission: () => certifiedAdmission },
    exchange: { progress: () => new Map() },
    faultRecord: { list: () => [] },
    exceptions: { list: () => [] },
    programs: { lastFailure: () => undefined },
    metrics: new PeerMetrics({
      state: () => stateOf(peer),
      routes: () => buildRoutingTable(stateOf(peer)),
      hostStats: async () => idleHost as unknown as HostProcessStats,
      calls: new CallStatistics({ newest: () => world.log.length, monoMs: () => 0, wallMs: () => 0 }),
      refusals: () => [],
      subscriptions: () => ({ open: 0, runs: 0 }),
      outgoing: createRetryCounters
    })
  }
  return new PeerController(init as unknown as PeerControllerInit)
}

/**
 * Serves a peer's control API until the test ends. The returned function runs a command line against it, and simulates a terminal if
 * `answer` is given.
 */
export async function startControl(world: World, at: number) {
  const dataDirectory = await mkdtemp(join(tmpdir(), 'instar-'))
  const server = new ControlServer({
    control: Object.assign(createController(world, at), { names: () => ({}) }),
    dataDirectory,
    instar: instarVersion,
    log: pino({ enabled: false }),
    now: Date.now
  })
  await server.start()
  onTestFinished(async () => {
    await server.stop()
    await rm(dataDirectory, { recursive: true })
  })
  return (line: string, answer?: string) =>
    runCliCaptured([...line.split(' '), '--data', dataDirectory], {
      cwd: dataDirectory,
      ...(answer !== undefined && { canAsk: true, ask: async () => answer })
    })
}
