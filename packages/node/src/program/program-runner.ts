// A host decides which program must run on which state, and the runner carries that out. The program belongs to the peer and not to the
// host, so it keeps running when one host replaces another at the same version.
//
// The runner does one thing at a time. When a host ends, its unfinished request is aborted. So the next host's request begins only after
// the processes of an abandoned migration or start are gone.

import { InstarError, programsOfPlan, type HostPlan, type ProgramPlan } from '@instar/core'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { ProgramRequest } from '@instar/simulator-runtime/host'
import { howItEnded } from '../host/process-exit.js'
import { configOf } from './command-line.js'
import {
  readyMsDefault,
  runMigration,
  runProgram,
  stopMsDefault,
  type ProgramJob,
  type ProgramPlace,
  type ReadyProgram
} from './program-commands.js'
import { ProgramGate } from './program-gate.js'

/** The host that sends a request. `signal` aborts when the host has ended. */
export interface Requester {
  readonly plan: HostPlan
  /** The plan with which a rehearsal rolls back. */
  readonly back: HostPlan | undefined
  readonly config: ConfigValues
  readonly signal: AbortSignal
}

interface ServingHost {
  readonly plan: HostPlan
  endWithProgram(cause: string): void
}

interface Current extends ReadyProgram {
  /** Identifies the version, the state and the configuration. */
  readonly key: string
  readonly job: ProgramJob
  readonly drainMs: number
  /** The host that serves calls with this program. */
  host?: ServingHost
  /** Says how the program has ended by itself. */
  ending?: string
}

/** Runs the programs and migrations of one state directory: the real one, or the copy of a rehearsal. */
export class ProgramRunner {
  readonly gate = new ProgramGate()
  readonly #place: ProgramPlace
  /** The folders that `prepare` has verified. Verifying them again would lengthen the pause. */
  readonly #folders = new Map<string, string>()
  #current: Current | undefined
  #queue: Promise<unknown> = Promise.resolve()

  constructor(place: ProgramPlace) {
    this.#place = place
  }

  /** Returns a runner for a copy of the state. Close it before the copy is deleted. */
  forRehearsal(stateDirectory: string): ProgramRunner {
    return new ProgramRunner({ ...this.#place, stateDirectory, isRehearsal: true })
  }

  /** Verifies the files of the plans' programs, before any call waits. Returns whether a host with these plans needs this runner. */
  async prepare(plans: readonly HostPlan[]): Promise<boolean> {
    const programs = plans.flatMap(programsOfPlan)
    if (this.#current === undefined && programs.length === 0) return false
    for (const { bundle } of programs) this.#folders.set(bundle, await this.#place.folderOf(bundle))
    return true
  }

  /** Returns the longest time that stopping, copying and starting programs can add when a host opens its state. */
  timeLimitMs(plan: HostPlan): number {
    const { drainMs, transformMs } = plan.limits
    return [...programsOfPlan(plan), ...(this.#current ? [this.#current.job.program] : [])]
      .map(({ stopMs = stopMsDefault, readyMs = readyMsDefault }) => drainMs + stopMs + transformMs + readyMs)
      .reduce((sum, each) => sum + each, 0)
  }

  /** Carries out a host's request; see `ProgramRequest`. */
  perform(request: ProgramRequest, requester: Requester): Promise<number | undefined> {
    return this.#inTurn(async () => {
      requester.signal.throwIfAborted()
      if (request.action === 'start') return this.#start(request, requester)
      if (request.action === 'suspend') this.#current?.command.suspend(requester.signal)
      else if (request.action === 'resume') this.#current?.command.resume()
      else await this.#stop()
      if (request.action === 'migrate' || request.action === 'reverse') {
        const job = this.#jobOf(request.version, requester)
        await runMigration(job, job.program[request.action], request)
      }
      return undefined
    })
  }

  /**
   * Lets requests through to the program, now that its state is the current one. If the program ends by itself, the runner ends `host`
   * too. So the rules for crashed hosts apply: restarts with growing pauses, the restart limit, and rolling back during a trial.
   */
  serve(host: ServingHost): void {
    const current = this.#current
    if (current === undefined) return this.gate.open()
    // An upgrade from a class to a program has failed after the program became ready.
    if (host.plan.object.program === undefined) return void this.close()
    current.host = host
    if (current.ending !== undefined) return host.endWithProgram(current.ending)
    const { object, past, future } = host.plan
    // An interceptor must see all calls to the object, so no request may bypass the host.
    const isIntercepted = [...past, ...future].some(each => each.model === 'interceptor')
    this.gate.open(isIntercepted ? undefined : { revision: object.revision, port: current.port })
  }

  /** Stops the program, and waits until all processes are gone. End the hosts first. */
  async close(): Promise<void> {
    await this.#inTurn(() => this.#stop())
    this.gate.open()
  }

  async #start(
    { version, space }: { version: number; space: string },
    requester: Requester
  ): Promise<number | undefined> {
    const job = this.#jobOf(version, requester)
    const key = JSON.stringify([version, space, job.program.config.map(name => job.config[name])])
    if (this.#current?.key === key && this.#current.ending === undefined) return this.#current.port
    this.gate.hold()
    await this.#stop()
    const ready = await runProgram(job, space)
    if (ready === undefined) return undefined
    const current: Current = { ...ready, key, job, drainMs: requester.plan.limits.drainMs }
    this.#current = current
    void ready.command.exited.then(exit => {
      if (this.#current !== current) return
      this.gate.hold()
      current.ending = `the program of version ${version} ended: ${howItEnded(exit)}`
      current.host?.endWithProgram(current.ending)
    })
    return ready.port
  }

  async #stop(): Promise<void> {
    const current = this.#current
    if (current === undefined) return
    this.#current = undefined
    current.command.resume()
    await this.gate.drain(current.drainMs)
    await current.command.stop(current.job.program.stopMs ?? stopMsDefault)
  }

  #jobOf(version: number, { plan, back, config, signal }: Requester): ProgramJob {
    const program = programOf(plan, version) ?? (back && programOf(back, version))
    if (program === undefined)
      throw new InstarError('HostFailed', `The host asked for a program of version ${version}, but its plan has none.`)
    const folderOf = async (bundle: string): Promise<string> =>
      this.#folders.get(bundle) ?? this.#place.folderOf(bundle)
    return { ...this.#place, program, folderOf, version, signal, config: configOf(program, config) }
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#queue.then(work)
    // The caller gets the error through `done`.
    this.#queue = done.catch(() => undefined)
    return done
  }
}

function programOf({ object, steps, reverse = [] }: HostPlan, version: number): ProgramPlan | undefined {
  if (object.version === version) return object.program
  return (steps.find(step => step.to === version) ?? reverse.find(step => step.from === version))?.program
}
