import { request, type ClientRequest, type IncomingMessage } from 'node:http'
import type { Readable } from 'node:stream'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import {
  defined,
  type Json,
  CallError,
  errorCodes,
  InstarError,
  isCallErrorCode,
  type CallErrorDetail,
  type ErrorCode,
  instarVersion,
  unlessAborted
} from '@instar/core'
import {
  fromBase64,
  releaseHeader,
  releaseMismatch,
  toBase64,
  type BundleCopy,
  type BundleState,
  type CallAnswer,
  type CallRequest,
  type CarriedAnnouncement,
  type CertificateAnswer,
  type ConfigChange,
  type ConfigReport,
  type ContractRequest,
  type ControlAccess,
  type ControlEvent,
  type DescribedContract,
  type DocumentVerdict,
  type GarbageReport,
  type PeerCopy,
  type HoldTarget,
  type LogQuery,
  type NeighbourHeads,
  type NeighbourStatus,
  type PeerPage,
  type PeerStatus,
  type RehearsalReport,
  type Overview,
  type RollOut,
  type PolicyChange,
  type ShownRule,
  type QueuedCallTarget,
  type DeadLettersRetried,
  type DeadLetterTarget,
  type ShownDeadLetter,
  type ShownQueuedCall,
  type ShownTimer,
  type Submission,
  type TimerTarget,
  type TrustDocuments,
  type WatchedResult,
  type WatchQuery,
  type Why
} from '@instar/node/control'

/** A typed client for the control API of a running peer. If the peer responds with an error, the client throws the same error. */
export type ControlClient = ReturnType<typeof createControlClient>

/** Number of peers fetched per request, the maximum that the control API allows. */
const pageSize = 500

/** Creates a client for one peer. @param signal cancels all operations of the client */
export function createControlClient(access: ControlAccess, signal?: AbortSignal) {
  const open = (method: string, path: string, body?: Body) => send({ ...access, method, path, signal }, body)
  const ask = async <T>(method: string, path: string, body?: Body): Promise<T> => {
    const answer = (await json(await open(method, path, body))) as T
    // An abort can truncate the response without an error. So check the signal before using the response.
    signal?.throwIfAborted()
    return answer
  }
  const peers = async (): Promise<NeighbourStatus[]> => {
    const all: NeighbourStatus[] = []
    let after: string | undefined
    do {
      const page = await ask<PeerPage>('GET', `/v1/peers?${toQuery({ after, limit: pageSize })}`)
      all.push(...page.peers)
      after = page.next
    } while (after !== undefined)
    return all
  }
  const targetOf = (target: HoldTarget) => (target === 'all' ? {} : { version: target })

  return {
    status: (): Promise<PeerStatus> => ask('GET', '/v1/status'),
    /** Returns all other peers that the peer knows, sorted by id. */
    peers,
    /** Like `status`, but lists every known peer instead of only the most important peers. */
    wholeStatus: async (): Promise<PeerStatus> => ({
      ...(await ask<PeerStatus>('GET', '/v1/status')),
      peers: await peers()
    }),
    overview: (): Promise<Overview> => ask('GET', '/v1/overview'),
    /** Returns the progress of a version's roll-out, by default with all members. A peer of Instar 0.4.0 ignores `limit`. */
    rollOut: (version?: number, limit = Number.MAX_SAFE_INTEGER): Promise<RollOut> =>
      ask('GET', `/v1/roll-out?${toQuery({ version, limit })}`),
    why: (peer?: string, limit = 20): Promise<Why> => ask('GET', `/v1/why?${toQuery({ limit, peer })}`),
    names: async () => (await ask<{ names: Record<string, string> }>('GET', '/v1/names')).names,
    ticket: async (): Promise<string> => (await ask<{ ticket: string }>('GET', '/v1/ticket')).ticket,
    log: async (linesMax: number): Promise<readonly string[]> =>
      (await ask<{ lines: string[] }>('GET', `/v1/log?lines=${linesMax}`)).lines,
    searchLog: (query: LogQuery): Promise<{ lines: string[]; next: string }> => ask('GET', `/v1/log?${toQuery(query)}`),
    restart: (process?: string): Promise<ConfigReport> => ask('POST', '/v1/restart', defined({ process })),
    /** Streams JSON lines to the peer's `exec` endpoint, and returns the response as a stream of lines. */
    exec: (lines: AsyncIterable<Uint8Array>): Promise<Readable> => open('POST', '/v1/exec', lines),
    approve: (
      version: number,
      { now = false, ...seen }: { readonly now?: boolean; readonly chainId?: string } = {}
    ): Promise<void> => ask('POST', '/v1/approve', { version, now, ...seen }),
    retire: (version: number, dryRun: boolean): Promise<void> => ask('POST', '/v1/retire', { version, dryRun }),
    rollBack: (version: number): Promise<void> => ask('POST', '/v1/roll-back', { version }),
    hold: (target: HoldTarget): Promise<void> => ask('POST', '/v1/hold', targetOf(target)),
    resume: (target: HoldTarget): Promise<void> => ask('POST', '/v1/resume', targetOf(target)),
    policy: async (): Promise<readonly ShownRule[]> => (await ask<{ rules: ShownRule[] }>('GET', '/v1/policy')).rules,
    changePolicy: async (change: PolicyChange): Promise<readonly ShownRule[]> =>
      (await ask<{ rules: ShownRule[] }>('POST', '/v1/policy', change as unknown as Json)).rules,
    config: (): Promise<ConfigReport> => ask('GET', '/v1/config'),
    changeConfig: (change: ConfigChange): Promise<ConfigReport> => ask('POST', '/v1/config', change as Json),
    timers: async (countMax: number): Promise<readonly ShownTimer[]> =>
      (await ask<{ timers: ShownTimer[] }>('GET', `/v1/timers?limit=${countMax}`)).timers,
    clearTimers: async (target: TimerTarget): Promise<number> =>
      (await ask<{ cleared: number }>('POST', '/v1/clear-timers', target)).cleared,
    queuedCalls: async (limit: number, peer?: string): Promise<readonly ShownQueuedCall[]> =>
      (await ask<{ calls: ShownQueuedCall[] }>('GET', `/v1/outbox?${toQuery({ limit, peer })}`)).calls,
    clearQueuedCalls: async (target: QueuedCallTarget): Promise<readonly ShownQueuedCall[]> =>
      (await ask<{ calls: ShownQueuedCall[] }>('POST', '/v1/clear-outbox', target)).calls,
    deadLetters: async (limit: number, peer?: string): Promise<readonly ShownDeadLetter[]> =>
      (await ask<{ letters: ShownDeadLetter[] }>('GET', `/v1/dead-letters?${toQuery({ limit, peer })}`)).letters,
    retryDeadLetters: (target: DeadLetterTarget, evenIfRun: boolean): Promise<DeadLettersRetried> =>
      ask('POST', '/v1/retry-dead-letters', { target, evenIfRun }),
    dropDeadLetters: async (target: DeadLetterTarget): Promise<readonly ShownDeadLetter[]> =>
      (await ask<{ letters: ShownDeadLetter[] }>('POST', '/v1/drop-dead-letters', target)).letters,
    copyForBackup: (): Promise<PeerCopy> => ask('POST', '/v1/backups'),
    collectGarbage: (options: { readonly dryRun: boolean }): Promise<GarbageReport> => ask('POST', '/v1/gc', options),
    /** Tries an upgrade on a copy of the state, which can take long. If the client disconnects, the peer cancels the rehearsal. */
    rehearse: (version?: number): Promise<RehearsalReport> =>
      ask('POST', '/v1/rehearsals', version === undefined ? {} : { version }),
    contract: (request: ContractRequest): Promise<DescribedContract> => ask('GET', `/v1/contract?${toQuery(request)}`),
    call: (call: CallRequest): Promise<CallAnswer> => ask('POST', '/v1/calls', { ...call } as Json),
    /**
     * Subscribes to a query, and returns its results until the peer stops. After the first result has arrived, only the signal `until`
     * cancels the subscription.
     */
    async watch(query: WatchQuery, until: AbortSignal): Promise<AsyncIterable<WatchedResult>> {
      const response = send({ ...access, method: 'POST', path: '/v1/watch', signal: until }, { ...query } as Json)
      return untilError(readEvents(await (signal === undefined ? response : unlessAborted(response, signal))))
    },
    catchUp: async (): Promise<readonly NeighbourHeads[]> =>
      (await ask<{ peers: NeighbourHeads[] }>('POST', '/v1/catch-up')).peers,
    async trustDocuments(): Promise<TrustDocuments> {
      const trusted = await ask<{ documents: string[]; descriptors: string[] }>('GET', '/v1/trust')
      return { documents: trusted.documents.map(fromBase64), descriptors: trusted.descriptors.map(fromBase64) }
    },
    async submit({ documents, descriptor }: Submission): Promise<readonly DocumentVerdict[]> {
      const body = {
        documents: documents.map(toBase64),
        ...defined({ descriptor: descriptor && toBase64(descriptor) })
      }
      return (await ask<{ verdicts: DocumentVerdict[] }>('POST', '/v1/documents', body)).verdicts
    },
    async announcements(): Promise<readonly CarriedAnnouncement[]> {
      const { announcements } = await ask<AnnouncementsBody>('GET', '/v1/announcements')
      return announcements.map(({ envelope, ageMs }) => ({ envelope: fromBase64(envelope), ageMs }))
    },
    async hear(carried: readonly CarriedAnnouncement[]): Promise<readonly DocumentVerdict[]> {
      const announcements = carried.map(({ envelope, ageMs }) => ({ envelope: toBase64(envelope), ageMs }))
      return (await ask<{ verdicts: DocumentVerdict[] }>('POST', '/v1/announcements', { announcements })).verdicts
    },
    submitCertificate: (bytes: Uint8Array): Promise<CertificateAnswer> =>
      ask('POST', '/v1/certificates', { certificate: toBase64(bytes) }),
    bundle: (id: string): Promise<BundleState> => ask('GET', `/v1/bundles/${id}`),
    putManifest: (id: string, manifest: Uint8Array): Promise<BundleState> =>
      ask('PUT', `/v1/bundles/${id}/manifest`, manifest),
    /** Uploads one file of a bundle. If `bytes` is an async iterable, the client sends each chunk before it takes the next one. */
    putFile: (id: string, path: string, bytes: Uint8Array | AsyncIterable<Uint8Array>): Promise<BundleState> =>
      ask('PUT', `/v1/bundles/${id}/file?path=${encodeURIComponent(path)}`, bytes),
    putFiles: (id: string, bytes: AsyncIterable<Uint8Array>): Promise<BundleState> =>
      ask('PUT', `/v1/bundles/${id}/files`, bytes),
    makeDeltas: async (id: string, base: string): Promise<number> =>
      (await ask<{ bytes: number }>('POST', `/v1/bundles/${id}/deltas?base=${base}`)).bytes,
    copies: async (id: string, keeper?: string): Promise<readonly BundleCopy[]> =>
      (await ask<{ copies: BundleCopy[] }>('POST', `/v1/bundles/${id}/copies?${toQuery({ keeper })}`)).copies,
    /** Stops the peer. Resolves when the process of the peer has ended. */
    stop: (): Promise<void> => ask('POST', '/v1/stop'),
    /** Yields the status of the peer, and then all later events. Ends when the peer stops. */
    async *events(): AsyncGenerator<ControlEvent> {
      yield* readEvents<ControlEvent>(await open('GET', '/v1/events'))
    }
  }
}

interface AnnouncementsBody {
  readonly announcements: ReadonlyArray<{ readonly envelope: string; readonly ageMs: number }>
}

interface Target extends ControlAccess {
  readonly method: string
  readonly path: string
  readonly signal: AbortSignal | undefined
}

type Body = Json | Uint8Array | AsyncIterable<Uint8Array>

async function send({ signal, authorization, ...target }: Target, body?: Body): Promise<IncomingMessage> {
  const isStream = isAsyncIterable(body)
  const isBytes = isStream || body instanceof Uint8Array
  const payload = body === undefined || isBytes ? body : JSON.stringify(body)
  const headers = {
    authorization,
    [releaseHeader]: instarVersion,
    ...defined({
      'content-type': payload === undefined ? undefined : isBytes ? 'application/octet-stream' : 'application/json',
      'content-length':
        payload === undefined || isStream ? undefined : Buffer.byteLength(payload as string | Uint8Array)
    })
  }
  const response = await new Promise<IncomingMessage>((resolve, fail) => {
    const asked = request({ ...target, headers, ...defined({ signal }) }, resolve).on('error', fail)
    // The peer may respond and disconnect before the upload ends. The upload error is then ignored, because the promise has already
    // resolved.
    if (isStream) sendParts(body, asked).catch((thrown: unknown) => asked.destroy(thrown as Error))
    else asked.end(payload)
  })
  const status = response.statusCode ?? 0
  // Builds of Instar from before its first release neither send nor check the release header. So a response without that header comes from
  // such a build.
  const isUnreleased = response.headers[releaseHeader] === undefined && (status < 300 || status === 404)
  const mismatch = isUnreleased ? releaseMismatch(target.path, instarVersion, '0.0.0') : undefined
  if (mismatch !== undefined) {
    response.destroy()
    throw mismatch
  }
  if (status < 300) return response
  const failure: unknown = await json(response).catch(() => undefined)
  throw toRemoteError(failure, status)
}

/** Streams a request body. Reads the next chunk only after the previous one is flushed, so all chunks can share one buffer. */
async function sendParts(parts: AsyncIterable<Uint8Array>, asked: ClientRequest): Promise<void> {
  const write = promisify((part: Uint8Array, done: (error?: Error | null) => void) => void asked.write(part, done))
  for await (const part of parts) await write(part)
  asked.end()
}

function isAsyncIterable(body: Body | undefined): body is AsyncIterable<Uint8Array> {
  return typeof body === 'object' && body !== null && Symbol.asyncIterator in body
}

function toQuery(fields: object): string {
  const given = Object.entries(fields).filter(([, value]) => value !== undefined)
  return new URLSearchParams(Object.fromEntries(given.map(([name, value]) => [name, String(value)]))).toString()
}

const dataMark = 'data: '

/** Reads server-sent events. The peer writes each event on one line, so this simple parser is sufficient. */
async function* readEvents<Event>(stream: Readable): AsyncGenerator<Event> {
  // The stream fails when the peer stops. The loop below handles that error; this listener prevents a crash after the loop has ended.
  stream.on('error', () => undefined)
  stream.setEncoding('utf8')
  let rest = ''
  try {
    for await (const chunk of stream) {
      const lines = (rest + String(chunk)).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines) if (line.startsWith(dataMark)) yield JSON.parse(line.slice(dataMark.length)) as Event
    }
  } finally {
    stream.destroy()
  }
}

async function* untilError(events: AsyncIterable<WatchedResult | { error: unknown }>): AsyncGenerator<WatchedResult> {
  for await (const event of events) {
    if ('error' in event) throw toRemoteError(event, 500)
    yield event
  }
}

/** Creates an error from the peer's error response. It has the same class, code and detail as the error that the peer threw. */
function toRemoteError(body: unknown, status: number): Error {
  const { code, message, detail } = readError(body)
  const instar = errorCodes.find((known): known is ErrorCode => known === code)
  if (instar !== undefined) return new InstarError(instar, message, { detail: detail as never })
  if (isCallErrorCode(code)) return new CallError(code, { ...(detail as Partial<CallErrorDetail>), message })
  return new Error(message || `The peer responded with status ${status}.`)
}

function readError(body: unknown): { code: string; message: string; detail: object } {
  const { error } = (body ?? {}) as { error?: { code?: unknown; message?: unknown; detail?: unknown } }
  return {
    code: typeof error?.code === 'string' ? error.code : '',
    message: typeof error?.message === 'string' ? error.message : '',
    detail: typeof error?.detail === 'object' && error.detail !== null ? error.detail : {}
  }
}
