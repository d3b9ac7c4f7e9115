// The peer's end of its connection to a program with topics; see docs/internals/protocol/topics.md. The program asks it to convert the
// messages of other contracts, and reports what it has received.

import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { chmod, rm } from 'node:fs/promises'
import { createServer, type Server, type Socket } from 'node:net'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { describeProgramTopics, findMessageRoute, routeMessage, type MessageRoute } from '@instar/core'
import { createTemporaryFolder, translateDiskErrors } from '@instar/disk'
import type { DriverContext } from '@instar/driver'
import { callErrorCodes, maybeParseJson, messageOf, type CodeRef } from '@instar/formats'
import type { SandboxAccess } from '@instar/sandbox'
import * as z from 'zod'
import { MessageConverterPool, type ConversionRequest, type ConversionResult } from './converter-pool.js'

type TopicServerInit = Pick<DriverContext, 'paths' | 'state' | 'sandbox' | 'log' | 'modulePath' | 'onMessages'>

/** The mount and the variable through which one command reaches its peer. */
export interface TopicView {
  readonly read: ReadonlyArray<Extract<NonNullable<SandboxAccess['read']>[number], object>>
  readonly env: { readonly INSTAR_TOPICS: string }
}

/** The release that holds a key. A rehearsal can convert its entries, but its counts are dropped. */
interface KeyHolder {
  readonly version: number
  readonly isLive: boolean
  readonly topics: readonly string[]
}

const sandboxPath = '/instar/topics.sock'
/** Operating systems allow 104 to 108 bytes. */
const socketPathBytesMax = 100
const lineCharactersMax = 32 * 1024 * 1024
/** With this many open requests, the peer stops reading from the connection. */
const requestsMax = 1024
/** How long a message waits for code that the peer is still downloading. */
const downloadWaitMs = 20_000
const downloadPollMs = 100

const versionSchema = z.int().min(0)
const helloSchema = z.object({ key: z.string() })
const requestSchema = z.union([
  z.object({ id: z.int(), topic: z.string(), version: versionSchema, message: z.string(), isBroadcast: z.boolean() }),
  z.object({
    counts: z.array(
      z.object({
        topic: z.string(),
        version: versionSchema,
        outcome: z.enum([...callErrorCodes, 'ok']),
        count: z.int().min(1)
      })
    )
  })
])
type Request = z.infer<typeof requestSchema>

/** Serves the programs of one peer. It listens only once a release has topics. */
export class TopicServer {
  readonly #init: TopicServerInit
  readonly #converters: MessageConverterPool
  readonly #holders = new Map<string, KeyHolder>()
  readonly #sockets = new Set<Socket>()
  readonly #steps = new WeakMap<MessageRoute, Promise<ConversionRequest['steps']>>()
  readonly #stopping = new AbortController()
  #listening: Promise<{ readonly server: Server; readonly path: string }> | undefined

  constructor(init: TopicServerInit) {
    this.#init = init
    this.#converters = new MessageConverterPool({ ...init, bundles: init.paths.bundles })
  }

  /** Lets the commands of a version reach the peer. @throws InstarError DiskFull */
  async open(version: number, isLive: boolean): Promise<TopicView> {
    const described = describeProgramTopics(this.#init.state(), version)
    // Without the variable, an application with undeclared topics would assume that it runs in a unit test.
    if (described === undefined) return { read: [], env: { INSTAR_TOPICS: JSON.stringify({ topics: {} }) } }
    const { path } = await (this.#listening ??= this.#listen().catch((thrown: unknown) => {
      this.#listening = undefined
      throw thrown
    }))
    // A version keeps its key, so that a sandbox which was prepared in advance still fits the command.
    const [key = randomUUID()] =
      [...this.#holders].find(([, each]) => each.version === version && each.isLive === isLive) ?? []
    this.#holders.set(key, { version, isLive, topics: Object.keys(described.topics) })
    const socket = this.#init.sandbox === undefined ? path : sandboxPath
    const settings = JSON.stringify({ socket, key, version, ...described })
    // Mount the socket itself. A rehearsal's sandbox masks each socket inside a mounted folder (R23).
    return { read: [{ from: path, to: sandboxPath }], env: { INSTAR_TOPICS: settings } }
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    // If the server could not listen, there is nothing to close.
    const listening = await this.#listening?.catch(() => undefined)
    for (const socket of this.#sockets) socket.destroy()
    await this.#converters.stop()
    if (listening === undefined) return
    const { server, path } = listening
    await once(server.close(), 'close')
    if (path !== this.#init.paths.topicSocket) await rm(dirname(path), { recursive: true, force: true })
  }

  #listen(): Promise<{ server: Server; path: string }> {
    const { paths, log } = this.#init
    return translateDiskErrors(paths.topicSocket, async () => {
      const isShort = Buffer.byteLength(paths.topicSocket) <= socketPathBytesMax
      const path = isShort ? paths.topicSocket : join(createTemporaryFolder('instar-'), 'topics.sock')
      await rm(path, { force: true })
      const server = createServer(socket => this.#serve(socket))
      await once(server.listen(path), 'listening')
      server.on('error', err => log.warn({ err }, 'the socket for topics has failed'))
      // A container can run as any user. Other users of the machine cannot enter the socket's folder, and have no key.
      await chmod(path, 0o666)
      return { server, path }
    })
  }

  #serve(socket: Socket): void {
    let holder: KeyHolder | undefined
    let open = 0
    const respond = (id: number, result: ConversionResult): void => {
      socket.write(`${JSON.stringify({ id, ...result })}\n`, () => --open < requestsMax && socket.resume())
    }
    this.#sockets.add(socket.once('close', () => this.#sockets.delete(socket)))
    forEachJsonLine(socket, record => {
      if (holder === undefined)
        return (holder = this.#holders.get(helloSchema.safeParse(record).data?.key ?? '')) !== undefined
      const { data: request } = requestSchema.safeParse(record)
      if (request === undefined) return false
      if ('counts' in request) this.#record(holder, request.counts)
      else {
        if (++open >= requestsMax) socket.pause()
        void this.#convert(holder, request).then(result => respond(request.id, result))
      }
      return true
    })
  }

  /** Never rejects. */
  async #convert({ version }: KeyHolder, request: Extract<Request, { id: number }>): Promise<ConversionResult> {
    const { topic, message } = request
    const route = routeMessage(this.#init.state(), request.version, version, request.isBroadcast)
    if ('code' in route) return route
    if (route.steps.length === 0) return { message }
    const resolving = this.#steps.get(route) ?? this.#resolveSteps(route)
    this.#steps.set(route, resolving)
    try {
      const steps = await resolving
      this.#stopping.signal.throwIfAborted()
      // A release that is rehearsed, or was rolled back, must not leave its code in the process that serves another release.
      return await this.#converters.convert([version, ...route.foreignVersions].join(), { steps, topic, message })
    } catch (thrown) {
      this.#steps.delete(route)
      return { code: 'NotYet', reason: `the peer lacks the code for version ${request.version}: ${messageOf(thrown)}` }
    }
  }

  #resolveSteps({ steps }: MessageRoute): Promise<ConversionRequest['steps']> {
    return Promise.all(
      steps.map(async ({ module, extended, ...step }) => ({
        ...step,
        module: await this.#awaitModule(module),
        extended: extended && (await this.#awaitModule(extended))
      }))
    )
  }

  /** A new peer may start its program before it has the code of old upgrades. */
  async #awaitModule(module: CodeRef): Promise<string> {
    const { state, modulePath } = this.#init
    for (let waitedMs = 0; waitedMs < downloadWaitMs; waitedMs += downloadPollMs) {
      const { status, attempt = 0 } = state().bundles.get(module.bundle) ?? {}
      if (status === 'ready' || attempt > 1) break
      await delay(downloadPollMs, undefined, { signal: this.#stopping.signal })
    }
    return modulePath(module)
  }

  #record({ version, isLive, topics }: KeyHolder, counts: Extract<Request, { counts: unknown }>['counts']): void {
    const { state, onMessages } = this.#init
    for (const [topic, ofTopic] of Map.groupBy(counts, each => each.topic)) {
      if (!isLive || !topics.includes(topic)) continue
      const resolved = ofTopic.map(({ version: claimed, outcome, count }) => {
        const route = findMessageRoute(state(), claimed, version)
        const isJudged = route?.servedAs !== undefined && outcome !== 'Retired'
        return { version: route === undefined ? 0 : (route.servedAs ?? claimed), outcome, count, isJudged }
      })
      onMessages(version, topic, resolved)
    }
  }
}

/** Calls `onRecord` with the JSON of each line. Closes the connection if that function returns false, or if a line is too long. */
function forEachJsonLine(socket: Socket, onRecord: (record: unknown) => boolean): void {
  let rest = ''
  // Errors need no handling, because a `close` event follows each of them.
  socket.on('error', () => undefined)
  socket.setEncoding('utf8').on('data', (text: string) => {
    const lines = text.split('\n')
    lines[0] = rest + (lines[0] ?? '')
    rest = lines.pop() ?? ''
    if (rest.length > lineCharactersMax || !lines.every(line => onRecord(maybeParseJson(line)))) socket.destroy()
  })
}
