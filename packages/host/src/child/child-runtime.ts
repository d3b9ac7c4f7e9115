import { rm } from 'node:fs/promises'
import { pathToFileURL } from 'node:url'
import { messageOf, type CodeRef, createThrottle } from '@instar/formats'
import { HostRuntime } from '@instar/simulator-runtime/host'
import {
  type CompletedOutgoingCall,
  createDamagedStateFileError,
  type HostRuntimeInit,
  type HostStartupProgress
} from '@instar/simulator-runtime/peer'
import { readLevelManifest } from '@instar/disk/level'
import {
  debugCallTimeoutMs,
  toModuleKey,
  type HostEvents,
  type HostLoadRequest,
  type SwitchStageReport
} from '../protocol/host-protocol.js'
import type { OutgoingCallCounts } from '@instar/driver'
import { toHostFailure } from '../protocol/host-requests.js'

export interface RuntimeHooks {
  readonly outgoing: HostRuntimeInit['outgoing']
  readonly onStage: (report: SwitchStageReport) => void
  readonly emit: <Event extends keyof HostEvents>(event: Event, value: HostEvents[Event]) => void
}

/** Limits progress reports to four a second for each kind of progress. */
function createProgressThrottle(): (what: string) => boolean {
  return createThrottle({ spanMs: 250, now: () => performance.now() })
}

/** The options that `createHostRuntime` and `TransformRehearsal` share. */
export function buildRuntimeOptions(
  { plan, network, peer, modules, stateDirectory }: HostLoadRequest,
  { onStage }: RuntimeHooks
) {
  const isDue = createProgressThrottle()
  return {
    plan,
    network,
    peer,
    stateDirectory,
    load: async (ref: CodeRef): Promise<unknown> => {
      const path = modules[toModuleKey(ref)]
      if (path === undefined) throw new Error(`the peer gave no path for the module ${toModuleKey(ref)}`)
      return ((await import(pathToFileURL(path).href)) as { default?: unknown }).default
    },
    random: Math.random,
    onProgress: (progress: HostStartupProgress) => {
      const { stage } = progress
      if (!isDue(stage === 'opened' ? stage : `${stage} ${progress.to}`)) return
      if (stage === 'counting') onStage({ stage: 'transformed', detail: { isCounting: true } })
      else onStage({ stage, detail: stage === 'opened' ? {} : { transform: progress } })
    }
  }
}

export function createHostRuntime(request: HostLoadRequest, hooks: RuntimeHooks, members?: string): HostRuntime {
  const { outgoing, emit } = hooks
  const isDue = createProgressThrottle()
  return new HostRuntime({
    ...buildRuntimeOptions(request, hooks),
    config: request.config,
    limits:
      request.inspectPort === undefined
        ? {}
        : { simulationMsMax: debugCallTimeoutMs, futureCommandMsMax: debugCallTimeoutMs },
    members,
    isCopy: request.replayAtMs !== undefined,
    outgoing,
    now: () => request.replayAtMs ?? Date.now(),
    log: {
      info: (detail, message) => process.stdout.write(`${message} ${JSON.stringify(detail)}\n`),
      warn: (detail, message) => process.stderr.write(`${message} ${JSON.stringify(detail)}\n`)
    },
    onSimulationFailed: failed => emit('simulationFailed', failed),
    onUnreadable: cause => emit('unreadable', cause),
    onCallEnded: createCallTallier(tally => emit('callsEnded', tally)),
    onTimers: revisions => emit('timers', revisions),
    onUnconvertedCalls: revisions => emit('unconvertedCalls', revisions),
    onStale: ids => emit('stale', ids),
    onBuilt: revision => emit('built', revision),
    onBuilding: progress => {
      if (isDue('building')) emit('building', progress)
    },
    onBroken: error => emit('broken', toHostFailure(error))
  })
}

const tallyIntervalMs = 50

/** Batches the counts of each version's outgoing calls, because one message to the peer per call would cost more than the call itself. */
function createCallTallier(report: (tally: OutgoingCallCounts) => void): (call: CompletedOutgoingCall) => void {
  const tallies = new Map<number, OutgoingCallCounts>()
  const flush = (): void => {
    for (const tally of tallies.values()) report(tally)
    tallies.clear()
  }
  return ({ version, peer, method, outcome }) => {
    if (tallies.size === 0) setTimeout(flush, tallyIntervalMs).unref()
    const { calls = 0, errors = 0, lastError } = tallies.get(version) ?? {}
    // The author's code may have passed any value as the peer.
    const receiver = typeof peer === 'string' ? peer : 'no peer'
    const error = outcome === 'ok' ? undefined : { receiver, method, code: outcome }
    tallies.set(version, { version, calls: calls + 1, errors: errors + (error ? 1 : 0), lastError: error ?? lastError })
  }
}

/**
 * Warms up the storage code by opening an empty state twice and listing the real state's files. This makes the pause during a host switch
 * two to five times shorter. Errors are only logged, because opening the real state may still succeed.
 */
export async function warmUpStorage(
  request: HostLoadRequest,
  warmUpFolder: string,
  outgoing: RuntimeHooks['outgoing']
): Promise<void> {
  const silent: RuntimeHooks = { outgoing, onStage: () => undefined, emit: () => undefined }
  try {
    await rm(warmUpFolder, { recursive: true, force: true })
    for (let i = 0; i < 2; i++) {
      const trial = createHostRuntime({ ...request, stateDirectory: warmUpFolder }, silent)
      await trial.load()
      await trial.open(new AbortController().signal)
      await trial.close()
    }
    await readLevelManifest(request.stateDirectory, createDamagedStateFileError)
  } catch (thrown) {
    process.stderr.write(`the host could not be warmed up: ${messageOf(thrown)}\n`)
  } finally {
    await rm(warmUpFolder, { recursive: true, force: true }).catch(() => undefined)
  }
}
