import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { setTimeout as pause } from 'node:timers/promises'
import type { PeerState } from '@instar/core'
import {
  computeBackoffMs,
  extractErrorLine,
  formatDuration,
  maybeParseJson,
  messageOf,
  stripFullStop,
  toOneLine,
  toPrintableJson
} from '@instar/formats'
import { replaceFileAtomically } from '@instar/disk'
import type { Logger } from 'pino'
import * as z from 'zod'
import { monoMs, wallMs } from '../../clock.js'
import {
  collectReleaseNotifications,
  operatorNotificationSchema,
  ProblemDebouncer,
  reportedEventsSchema,
  type OperatorNotification
} from './notifications.js'
import type { ProblemRecord } from '../schema/problem.js'

export interface NotifierInit {
  /** The operator's shell command. */
  readonly command: string
  /** The path of the file that stores the queued events and the record of reported events. */
  readonly path: string
  readonly network: string
  readonly state: () => Readonly<PeerState>
  readonly problems: () => readonly ProblemRecord[]
  /** Runs when `Notifier.problem`, which says why the `notify` command fails, may have changed. */
  readonly onChange: () => void
  readonly log: Pick<Logger, 'warn'>
}

/** The maximum number of attempts to deliver one event. With the default backoff, they take about an hour. */
const attemptsMax = 20
const queuedEventsMax = 100
/**
 * A problem is reported only after it has lasted this long. Some problems last only a moment, for example when a release has arrived but
 * its signed timestamp has not arrived yet.
 */
const problemDebounceMs = 3000

const fileSchema = z.object({
  reported: reportedEventsSchema,
  queue: z.array(operatorNotificationSchema.extend({ id: z.string(), at: z.string() })),
  /** The number of failed attempts to deliver the first event in the queue. */
  attempts: z.int(),
  /** How many events were dropped since the last one that was delivered. */
  missed: z.int()
})

/**
 * Runs the operator's `notify` command for each event, one at a time and in order. Nothing in the peer waits for the command. An event
 * stays in a file until the command has succeeded, so a kill can repeat an event, but not lose it.
 */
export class Notifier {
  readonly #init: NotifierInit
  readonly #stopping = new AbortController()
  #file: z.output<typeof fileSchema> = {
    reported: { committed: {}, versions: {}, problems: {} },
    queue: [],
    attempts: 0,
    missed: 0
  }
  #savedText = ''
  #problemDebouncer: ProblemDebouncer | undefined
  #timer: NodeJS.Timeout | undefined
  #saving = Promise.resolve()
  #delivering: Promise<void> | undefined
  /** A message that says why the `notify` command fails. It is cleared when the command succeeds again. */
  problem: string | undefined

  constructor(init: NotifierInit) {
    this.#init = init
  }

  /** Loads the stored queue, and delivers the events that are still in it. Call it after the core has started. Never fails. */
  async start(): Promise<void> {
    const { path, state, log } = this.#init
    // A missing file is treated as empty. The peer then notifies the operator again of all current waits and problems.
    this.#savedText = await readFile(path, 'utf8').catch(() => '')
    const { data } = fileSchema.safeParse(maybeParseJson(this.#savedText))
    if (data !== undefined) this.#file = data
    else if (this.#savedText !== '') log.warn(`${path} is damaged, so events for the command notify may be lost`)
    // After a restart, the peer needs some time before it detects an ongoing problem with other peers again. So report the end of a problem
    // only after the delay `endMs`. Otherwise the restart would cause a false "problem ended" event.
    this.#problemDebouncer = new ProblemDebouncer({
      beginMs: problemDebounceMs,
      endMs: 2 * state().config.timing.lookEveryMs
    })
    this.changed()
    this.#pollProblems(this.#problemDebouncer)
  }

  /** Call this after each change of the core's state. */
  changed(): void {
    if (this.#problemDebouncer !== undefined)
      this.#enqueue(collectReleaseNotifications(this.#init.state(), this.#file.reported))
  }

  /** Stops the notifier, and kills a running `notify` command. That command's event is delivered again after the next start. */
  async stop(): Promise<void> {
    this.#problemDebouncer = undefined
    clearTimeout(this.#timer)
    this.#stopping.abort()
    await this.#delivering
    await this.#saving
  }

  #pollProblems(notifications: ProblemDebouncer): void {
    const { problems, state } = this.#init
    const others = problems().filter(each => each.code !== 'notify')
    this.#enqueue(notifications.collectNotifications(others, this.#file.reported, monoMs()))
    // Poll less often in a large network, where the status takes longer to build.
    this.#timer = setTimeout(() => this.#pollProblems(notifications), 1000 + state().roster.size).unref()
  }

  #enqueue(notifications: readonly OperatorNotification[]): void {
    const { queue } = this.#file
    const at = new Date(wallMs()).toISOString()
    queue.push(...notifications.map(each => ({ ...each, id: randomUUID(), at })))
    // If the queue is full, drop the second-oldest event. The oldest one must stay, because its delivery may be in progress.
    while (queue.length > queuedEventsMax) this.#dropEvent(1)
    this.#save()
    if (queue.length > 0) this.#delivering ??= this.#deliver()
  }

  #dropEvent(index: number): void {
    const [event] = this.#file.queue.splice(index, 1)
    this.#file.missed++
    this.#init.log.warn({ event }, 'an event was dropped, because the command notify keeps failing')
  }

  async #deliver(): Promise<void> {
    const { command, network, state, onChange, log } = this.#init
    const { peer, name, timing } = state().config
    const { signal } = this.#stopping
    const file = this.#file
    for (let [event] = file.queue; event !== undefined; [event] = file.queue) {
      await this.#saving
      const { missed } = file
      const json = toPrintableJson(
        JSON.stringify({ ...event, text: toOneLine(event.text), network, peer, name, missed })
      )
      const failure = await runCommand(command, `${json}\n`, timing.loadMs, signal)
      if (failure === undefined) {
        file.queue.shift()
        Object.assign(file, { attempts: 0, missed: file.missed - missed })
      } else if (signal.aborted) break
      else log.warn({ event, failure }, 'the command notify has failed')
      if (failure === undefined || file.attempts > 0)
        this.problem =
          failure && `The command of the setting notify fails, so events wait or get lost: ${stripFullStop(failure)}.`
      if (failure !== undefined && ++file.attempts >= attemptsMax) {
        this.#dropEvent(0)
        file.attempts = 0
      }
      this.#save()
      onChange()
      // The wait before the retry rejects only when the peer is stopping, so ignore the rejection.
      if (file.attempts > 0)
        await pause(computeBackoffMs(timing, file.attempts), undefined, { signal }).catch(() => undefined)
    }
    this.#delivering = undefined
  }

  /** Saves the queue, and only logs a failed write. A full disk must not stop notifications, because one of them reports the full disk. */
  #save(): void {
    const { path, log } = this.#init
    const text = JSON.stringify(this.#file)
    if (text === this.#savedText) return
    this.#savedText = text
    this.#saving = this.#saving
      .then(() => replaceFileAtomically(path, text, 0o600))
      .catch((err: unknown) => log.warn({ err }, 'could not store the events for the command notify'))
  }
}

/**
 * Runs a shell command, and returns the reason for its failure, or undefined if it succeeds. Kills its process group after the time limit.
 * Never rejects.
 */
function runCommand(command: string, input: string, limitMs: number, signal: AbortSignal): Promise<string | undefined> {
  if (signal.aborted) return Promise.resolve('the peer stops')
  const { INSTAR_PASSPHRASE: _, ...env } = process.env
  return new Promise<string | undefined>(resolve => {
    const child = spawn('/bin/sh', ['-c', command], {
      cwd: '/',
      env,
      detached: true,
      stdio: ['pipe', 'ignore', 'pipe']
    })
    let printed = ''
    const end = (failure: string | undefined): void => {
      clearTimeout(timer)
      signal.removeEventListener('abort', kill)
      child.stderr.destroy()
      resolve(failure)
    }
    const kill = (): void => {
      try {
        if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL')
      } catch {
        // Ignore the error, which occurs if the command has just exited.
      }
      end(`it has not ended within ${formatDuration(limitMs)} (timing.loadMs)`)
    }
    const timer = setTimeout(kill, limitMs)
    signal.addEventListener('abort', kill)
    child.on('error', thrown => end(messageOf(thrown)))
    // Wait only 100 ms for the last error output, because a process that the command leaves behind can keep the pipe open.
    child.on('exit', (code, how) => {
      if (code === 0) end(undefined)
      else setTimeout(() => end(extractErrorLine(printed) || `it ended with ${how ?? `code ${code}`}`), 100)
    })
    child.stderr.on('data', (chunk: Buffer) => (printed = (printed + chunk.toString()).slice(-2000)))
    // Ignore write errors, because the command may exit without reading its input.
    child.stdin.on('error', () => undefined).end(input)
  }).catch(messageOf)
}
