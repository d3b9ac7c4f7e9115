import { copyFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { createTemporaryFolder, type LocalNetwork, type LocalPeer, type PeerStatus } from '@instar/cli/testing'
import type { StubOf } from '@instar/simulator-runtime'
import { fixturePath } from '../fixture.js'
import { newNotesContract, oldNotesContract } from '../fixtures/notes.js'
import type { InstarBuild } from '../other-build.js'
import { measureFolderBytes } from './disk-use.js'
import { verifyNote, VerifyingCaller } from './verifying-caller.js'

export const stageMetricUnits = { took: 's', 'longest call': 'ms', 'peak disk': '× state' } as const
export type StageSample = Record<keyof typeof stageMetricUnits, number>

export interface NotesPeerInit {
  readonly build: InstarBuild
  /** The number of notes, a multiple of 5,000. */
  readonly entries: number
  readonly signal: AbortSignal
}

const modules = ['notes', 'notes-renamed', 'notes-patch'] as const
type Condition = (status: PeerStatus) => boolean

interface Stage {
  readonly begin: () => Promise<unknown>
  /** The metric `took` ends when this condition holds. */
  readonly isDone: Condition
  /** The other metrics continue until this condition holds too. */
  readonly isSettled?: Condition
}

/** The notes form five interleaved groups. The trial's writes and the caller each have a group, and the others never change. */
const groups = { count: 5, trial: 0, caller: 1, unchanged: 2 }
const entriesPerCommand = 1000
const samplesCount = 200
/** An older build pauses for a minute, which should count as a long call and not as a failure. */
const deadlineMs = 600_000
const stageTimeoutMs = 3_600_000
const pollEveryMs = 100
/** How long the caller runs before the first stage, and how long each stage's measurement continues after its end. */
const marginMs = 2000

/** One real peer with many notes, under a light caller. Each `measure…` method takes the peer through one stage. */
export class NotesPeer {
  readonly #init: NotesPeerInit
  readonly #network: LocalNetwork
  readonly #peer: LocalPeer
  readonly #notes: StubOf<typeof oldNotesContract>
  readonly #caller: VerifyingCaller
  #stateBytes = NaN
  #trialStars = 0
  #skippedFolder: string | undefined

  private constructor(init: NotesPeerInit, network: LocalNetwork, notes: StubOf<typeof oldNotesContract>) {
    this.#init = init
    this.#network = network
    this.#peer = network.peers[0] as LocalPeer
    this.#notes = notes
    this.#caller = new VerifyingCaller(notes, round => this.#toIndex(groups.caller, round))
  }

  /** Starts and fills a peer, runs `work`, verifies the notes, and removes the peer. @throws Error if a call fails or is wrong */
  static async run<Result>(init: NotesPeerInit, work: (peer: NotesPeer) => Promise<Result>): Promise<Result> {
    const { build, entries, signal } = init
    // Outside this clone, a module is bundled with the runtime of the build that releases it.
    const directory = createTemporaryFolder('instar-')
    for (const name of modules) await copyFile(fixturePath(name), join(directory, `${name}.js`))
    const network = await build.createLocalNetwork({ classes: [join(directory, 'notes.js')], directory })
    let peer: NotesPeer | undefined
    try {
      const [{ id }] = (await network.startPeers(['notes'])) as [LocalPeer]
      const notes = (await network.client()).object(oldNotesContract, id, { version: 1, deadlineMs })
      for (let first = 0; first < entries; first += entriesPerCommand) {
        signal.throwIfAborted()
        await notes.putMany(first, entriesPerCommand, 1, 0)
      }
      peer = new NotesPeer(init, network, notes)
      await wait(marginMs, undefined, { signal })
      peer.#stateBytes = measureFolderBytes(peer.#peer.dataDirectory)
      const result = await work(peer)
      await peer.#verifyNotes()
      return result
    } finally {
      // A running call ends only when the network closes its client.
      await Promise.all([peer === undefined ? undefined : peer.#caller.stop(), network.stop()])
    }
  }

  /** Releases version 2. @param stable the length of its trial */
  measureRelease(module: (typeof modules)[number], stable: string): Promise<StageSample> {
    const words = ['release', join(this.#network.directory, `${module}.js`)]
    return this.#measure({ begin: () => this.#publish(words, stable), isDone: runs(2) })
  }

  measureRollback(): Promise<StageSample> {
    return this.#measure({ begin: () => this.#runInstar(['halt', '--local', '2', '--yes']), isDone: runs(1) })
  }

  /** Upgrades again after a rollback, and lets the trial end. */
  measureResume(): Promise<StageSample> {
    const begin = () => this.#runInstar(['resume', '--local', '2'])
    return this.#measure({ begin, isDone: runs(2), isSettled: hasCommitted(2) })
  }

  measureRevert(): Promise<StageSample> {
    return this.#measure({ begin: () => this.#publish(['revert'], '2s'), isDone: runs(3), isSettled: hasCommitted(3) })
  }

  /** Waits for the commit of version 2, and lets the retained state expire. From then on, retained states do not count as disk use. */
  async measureSweep(): Promise<StageSample> {
    const { control } = this.#peer
    await this.#waitUntil(({ host }) => host.conversions?.[0]?.phase === 'retained')
    this.#skippedFolder = 'checkpoints'
    const begin = async (): Promise<void> => {
      await control.changePolicy({ set: { oldStates: { keepMs: 0, bytesMax: 0 } } })
      await control.collectGarbage({ dryRun: false })
    }
    // The status also lacks `conversions` while it has no current report from the host. It then lacks `pid` too.
    return this.#measure({ begin, isDone: ({ host }) => host.pid !== undefined && host.conversions === undefined })
  }

  /** Overwrites every fifth note through version 2. */
  async writeInTrial(): Promise<void> {
    const { entries, signal } = this.#init
    const notes = (await this.#network.client()).object(newNotesContract, this.#peer.id, { version: 2, deadlineMs })
    this.#trialStars++
    for (let first = groups.trial; first < entries; first += entriesPerCommand * groups.count) {
      signal.throwIfAborted()
      await notes.putMany(first, entriesPerCommand, groups.count, this.#trialStars)
    }
  }

  async #measure({ begin, isDone, isSettled = () => true }: Stage): Promise<StageSample> {
    await this.#caller.takeLongestMs()
    const measureBytes = (): number => measureFolderBytes(this.#peer.dataDirectory, this.#skippedFolder)
    let peakBytes = measureBytes()
    const sampling = setInterval(() => (peakBytes = Math.max(peakBytes, measureBytes())), pollEveryMs)
    try {
      const begunMs = performance.now()
      await begin()
      await this.#waitUntil(isDone)
      const took = (performance.now() - begunMs) / 1000
      await this.#waitUntil(isSettled)
      await wait(marginMs, undefined, { signal: this.#init.signal })
      return { took, 'longest call': await this.#caller.takeLongestMs(), 'peak disk': peakBytes / this.#stateBytes }
    } finally {
      clearInterval(sampling)
    }
  }

  async #waitUntil(condition: Condition): Promise<void> {
    const endMs = performance.now() + stageTimeoutMs
    for (let status = await this.#peer.status(); !condition(status); status = await this.#peer.status()) {
      const failed = status.versions.find(({ phase }) => phase === 'failed' || phase === 'introduceFailed')
      if (failed !== undefined) throw new Error(`version ${failed.version} has failed: ${failed.reason ?? ''}`)
      if (performance.now() > endMs) throw new Error(`a stage does not end: ${JSON.stringify(status.versions)}`)
      this.#caller.failure.throwIfAborted()
      await wait(pollEveryMs, undefined, { signal: this.#init.signal })
    }
  }

  /** Verifies all writes of the caller, and a sample of the other notes. */
  async #verifyNotes(): Promise<void> {
    await this.#caller.verifyWrites()
    for (let i = 0; i < samplesCount; i++) {
      await verifyNote(this.#notes, this.#toIndex(groups.trial, i), this.#trialStars)
      await verifyNote(this.#notes, this.#toIndex(groups.unchanged, i), 0)
    }
  }

  /** Returns the index of a note in a group. Consecutive values of `i` are spread over the whole state. */
  #toIndex(group: number, i: number): number {
    return ((i * 7919 * groups.count) % this.#init.entries) + group
  }

  #publish(words: readonly string[], stable: string): Promise<void> {
    const options = ['--probation', '1s', '--stable', stable, '--yes', '--no-wait']
    const { directory, keysDirectory } = this.#network
    return this.#runInstar([...words, ...options, '--keys', keysDirectory, '-o', join(directory, 'proposal')])
  }

  async #runInstar(words: readonly string[]): Promise<void> {
    const { code, out, err } = await this.#init.build.runInstar([...words, '--data', this.#peer.dataDirectory])
    if (code !== 0) throw new Error(`instar ${words.join(' ')} ended with ${code}: ${err}${out}`)
  }
}

function runs(version: number): Condition {
  return ({ running }) => running.version === version
}

function hasCommitted(version: number): Condition {
  return ({ floor }) => floor >= version
}
