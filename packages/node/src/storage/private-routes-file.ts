import { readFile, rm } from 'node:fs/promises'
import { replaceFileAtomically } from '@instar/disk'
import { computeBackoffMs, errorCodeOf, maybeParseJson } from '@instar/formats'
import { PrivateRouteTable, strangerRequestSchema } from '@instar/gateway'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import * as z from 'zod'

const fileSchema = z.object({ format: z.literal(1), requests: z.array(z.unknown()) })

/** The first change is written almost at once. The delay doubles while changes keep coming, so that a flood of paths causes few writes. */
const writeBackoff = { retryMinMs: 50, retryMaxMs: 60_000 }

/** Stores the table of the routes that logged-in callers have read, so that the replay can check them after a restart or a kill. */
export class PrivateRoutesFile {
  readonly table = new PrivateRouteTable(() => this.#writeSoon())
  readonly #path: string
  readonly #log: Pick<Logger, 'warn'>
  readonly #now: () => number
  readonly #serialize = pLimit(1)
  #timer: NodeJS.Timeout | undefined
  #writes = 0
  #writtenMs = -Infinity
  #isStopped = false

  /** @param now returns monotonic milliseconds */
  constructor(path: string, log: Pick<Logger, 'warn'>, now: () => number) {
    this.#path = path
    this.#log = log
    this.#now = now
  }

  /** Fills the table from the file. A damaged file must not keep the peer from starting, so this never rejects. */
  async load(): Promise<void> {
    try {
      const { requests } = fileSchema.parse(maybeParseJson(await readFile(this.#path, 'utf8')))
      // A later release may store other kinds of requests.
      this.table.restore(requests.flatMap(each => strangerRequestSchema.safeParse(each).data ?? []))
    } catch (thrown) {
      if (errorCodeOf(thrown) !== 'ENOENT')
        this.#log.warn({ path: this.#path }, 'the list of private routes cannot be read; the peer begins a new one')
    }
  }

  /** Deletes the file, for a peer that must keep no sample. Never rejects. */
  async discard(): Promise<void> {
    await rm(this.#path, { force: true }).catch((err: unknown) =>
      this.#log.warn({ err }, 'could not delete the list of private routes')
    )
  }

  /** Writes any pending change. Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await (this.#timer === undefined ? this.#serialize(() => undefined) : this.#write())
  }

  #writeSoon(): void {
    if (this.#timer !== undefined || this.#isStopped) return
    if (this.#now() - this.#writtenMs > writeBackoff.retryMaxMs) this.#writes = 0
    this.#timer = setTimeout(() => void this.#write(), computeBackoffMs(writeBackoff, ++this.#writes)).unref()
  }

  #write(): Promise<void> {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#writtenMs = this.#now()
    return this.#serialize(() =>
      replaceFileAtomically(this.#path, JSON.stringify({ format: 1, requests: this.table.list() }), 0o600)
    ).catch((err: unknown) => {
      this.#log.warn({ err }, 'could not store the list of private routes; the peer tries again')
      this.#writeSoon()
    })
  }
}
