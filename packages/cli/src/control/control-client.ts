import { request, type ClientRequest, type IncomingMessage } from 'node:http'
import type { Readable } from 'node:stream'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import {
  CallError,
  type CallErrorDetail,
  type ErrorCode,
  errorCodes,
  InstarError,
  instarVersion,
  isCallErrorCode,
  type Json,
  omitUndefined,
  unlessAborted
} from '@instar/formats'
import {
  type BundleUploadStatus,
  type CertificateResponse,
  type ConfigChange,
  type ConfigReport,
  type ContractRequest,
  type ControlApiAccess,
  type ControlEvent,
  type DeadLetterRetryResponse,
  type DeadLetterSelector,
  type DeadLetterSummary,
  type DocumentVerdict,
  type ExportedAnnouncement,
  fromBase64,
  type GarbageCollectionReport,
  type HoldTarget,
  instarReleaseHeader,
  type LogQuery,
  type NeighbourStatus,
  type NeighbourTrustDocumentVersions,
  type NetworkOverview,
  type OperatorCallRequest,
  type OperatorCallResponse,
  type PeerBundleAvailability,
  type PeerContractResponse,
  type PeerCopy,
  type PeerListPage,
  type PeerStatus,
  type PolicyChange,
  type PolicyRuleStatus,
  type QueuedCallSelector,
  type QueuedCallSummary,
  type RehearsalReport,
  type RollOut,
  type TimerSelector,
  type TimerSummary,
  toBase64,
  type TrustDocuments,
  type TrustDocumentSubmission,
  validateCliRelease,
  type WatchedResult,
  type WatchQuery,
  type WhyReport
} from '@instar/node/control'

/** A typed client for the control API of a running peer. If the peer responds with an error, the client throws the same error. */
export type ControlClient = ReturnType<typeof createControlClient>

/** Number of peers fetched per request, the maximum that the control API allows. */
const pageSize = 500

/** Creates a client for one peer. @param signal cancels all operations of the client */
export function createControlClient(access: ControlApiAccess, signal?: AbortSignal) {
  const open = (method: string, path: string, body?: Body) => send({ ...access, method, path, signal }, body)
  const requestJson = async <T>(method: string, path: string, body?: Body): Promise<T> => {
    const result = (await json(await open(method, path, body))) as T
    // An abort can truncate the response without an error. So check the signal before using the response.
    signal?.throwIfAborted()
    return result
  }
  const peers = async (): Promise<NeighbourStatus[]> => {
    const all: NeighbourStatus[] = []
    let after: string | undefined
    do {
      const page = await requestJson<PeerListPage>('GET', `/v1/peers?${toQueryString({ after, limit: pageSize })}`)
      all.push(...page.peers)
      after = page.next
    } while (after !== undefined)
    return all
  }
  const targetOf = (target: HoldTarget) => (target === 'all' ? {} : { version: target })

  return {
    status: (): Promise<PeerStatus> => requestJson('GET', '/v1/status'),
    /** Returns all other peers that the peer knows, sorted by id. */
    peers,
    /** Like `status`, but lists every known peer instead of only the most important peers. */
    wholeStatus: async (): Promise<PeerStatus> => ({
      ...(await requestJson<PeerStatus>('GET', '/v1/status')),
      peers: await peers()
    }),
    overview: (): Promise<NetworkOverview> => requestJson('GET', '/v1/overview'),
    /** Returns the progress of a version's roll-out, by default with all members. */
    rollOut: (version?: number, limit = Number.MAX_SAFE_INTEGER): Promise<RollOut> =>
      requestJson('GET', `/v1/roll-out?${toQueryString({ version, limit })}`),
    why: (peer?: string, limit = 20): Promise<WhyReport> =>
      requestJson('GET', `/v1/why?${toQueryString({ limit, peer })}`),
    names: async () => (await requestJson<{ names: Record<string, string> }>('GET', '/v1/names')).names,
    ticket: async (): Promise<string> => (await requestJson<{ ticket: string }>('GET', '/v1/ticket')).ticket,
    log: async (linesMax: number): Promise<readonly string[]> =>
      (await requestJson<{ lines: string[] }>('GET', `/v1/log?lines=${linesMax}`)).lines,
    searchLog: (query: LogQuery): Promise<{ lines: string[]; next: string }> =>
      requestJson('GET', `/v1/log?${toQueryString(query)}`),
    restart: (process?: string): Promise<ConfigReport> =>
      requestJson('POST', '/v1/restart', omitUndefined({ process })),
    /** Streams JSON lines to the peer's `exec` endpoint, and returns the response as a stream of lines. */
    exec: (lines: AsyncIterable<Uint8Array>): Promise<Readable> => open('POST', '/v1/exec', lines),
    approve: (
      version: number,
      { now = false, ...seen }: { readonly now?: boolean; readonly chainId?: string } = {}
    ): Promise<void> => requestJson('POST', '/v1/approve', { version, now, ...seen }),
    retire: (version: number, dryRun: boolean): Promise<void> => requestJson('POST', '/v1/retire', { version, dryRun }),
    rollBack: (version: number): Promise<void> => requestJson('POST', '/v1/roll-back', { version }),
    hold: (target: HoldTarget): Promise<void> => requestJson('POST', '/v1/hold', targetOf(target)),
    resume: (target: HoldTarget): Promise<void> => requestJson('POST', '/v1/resume', targetOf(target)),
    policy: async (): Promise<readonly PolicyRuleStatus[]> =>
      (await requestJson<{ rules: PolicyRuleStatus[] }>('GET', '/v1/policy')).rules,
    changePolicy: async (change: PolicyChange): Promise<readonly PolicyRuleStatus[]> =>
      (await requestJson<{ rules: PolicyRuleStatus[] }>('POST', '/v1/policy', change as unknown as Json)).rules,
    config: (): Promise<ConfigReport> => requestJson('GET', '/v1/config'),
    changeConfig: (change: ConfigChange): Promise<ConfigReport> => requestJson('POST', '/v1/config', change as Json),
    timers: async (countMax: number): Promise<readonly TimerSummary[]> =>
      (await requestJson<{ timers: TimerSummary[] }>('GET', `/v1/timers?limit=${countMax}`)).timers,
    clearTimers: async (target: TimerSelector): Promise<number> =>
      (await requestJson<{ cleared: number }>('POST', '/v1/clear-timers', target)).cleared,
    queuedCalls: async (limit: number, peer?: string): Promise<readonly QueuedCallSummary[]> =>
      (await requestJson<{ calls: QueuedCallSummary[] }>('GET', `/v1/outbox?${toQueryString({ limit, peer })}`)).calls,
    clearQueuedCalls: async (target: QueuedCallSelector): Promise<readonly QueuedCallSummary[]> =>
      (await requestJson<{ calls: QueuedCallSummary[] }>('POST', '/v1/clear-outbox', target)).calls,
    deadLetters: async (limit: number, peer?: string): Promise<readonly DeadLetterSummary[]> =>
      (await requestJson<{ letters: DeadLetterSummary[] }>('GET', `/v1/dead-letters?${toQueryString({ limit, peer })}`))
        .letters,
    retryDeadLetters: (target: DeadLetterSelector, evenIfRun: boolean): Promise<DeadLetterRetryResponse> =>
      requestJson('POST', '/v1/retry-dead-letters', { target, evenIfRun }),
    dropDeadLetters: async (target: DeadLetterSelector): Promise<readonly DeadLetterSummary[]> =>
      (await requestJson<{ letters: DeadLetterSummary[] }>('POST', '/v1/drop-dead-letters', target)).letters,
    copyForBackup: (): Promise<PeerCopy> => requestJson('POST', '/v1/backups'),
    collectGarbage: (options: { readonly dryRun: boolean }): Promise<GarbageCollectionReport> =>
      requestJson('POST', '/v1/gc', options),
    /** Tries an upgrade on a copy of the state, which can take long. If the client disconnects, the peer cancels the rehearsal. */
    rehearse: (version?: number): Promise<RehearsalReport> =>
      requestJson('POST', '/v1/rehearsals', version === undefined ? {} : { version }),
    contract: (request: ContractRequest): Promise<PeerContractResponse> =>
      requestJson('GET', `/v1/contract?${toQueryString(request)}`),
    call: (call: OperatorCallRequest): Promise<OperatorCallResponse> =>
      requestJson('POST', '/v1/calls', { ...call } as Json),
    /**
     * Subscribes to a query, and returns its results until the peer stops. The client's own signal can cancel the request only until the
     * first result has arrived. After that, only the signal `until` cancels the subscription.
     */
    async watch(query: WatchQuery, until: AbortSignal): Promise<AsyncIterable<WatchedResult>> {
      const response = send({ ...access, method: 'POST', path: '/v1/watch', signal: until }, { ...query } as Json)
      return throwOnErrorEvent(readEvents(await (signal === undefined ? response : unlessAborted(response, signal))))
    },
    catchUp: async (): Promise<readonly NeighbourTrustDocumentVersions[]> =>
      (await requestJson<{ peers: NeighbourTrustDocumentVersions[] }>('POST', '/v1/catch-up')).peers,
    async trustDocuments(): Promise<TrustDocuments> {
      const trusted = await requestJson<{ documents: string[]; descriptors: string[] }>('GET', '/v1/trust')
      return { documents: trusted.documents.map(fromBase64), descriptors: trusted.descriptors.map(fromBase64) }
    },
    async submit({ documents, descriptor }: TrustDocumentSubmission): Promise<readonly DocumentVerdict[]> {
      const body = {
        documents: documents.map(toBase64),
        ...omitUndefined({ descriptor: descriptor && toBase64(descriptor) })
      }
      return (await requestJson<{ verdicts: DocumentVerdict[] }>('POST', '/v1/documents', body)).verdicts
    },
    async announcements(): Promise<readonly ExportedAnnouncement[]> {
      const { announcements } = await requestJson<AnnouncementsBody>('GET', '/v1/announcements')
      return announcements.map(({ envelope, ageMs }) => ({ envelope: fromBase64(envelope), ageMs }))
    },
    async hear(carried: readonly ExportedAnnouncement[]): Promise<readonly DocumentVerdict[]> {
      const announcements = carried.map(({ envelope, ageMs }) => ({ envelope: toBase64(envelope), ageMs }))
      return (await requestJson<{ verdicts: DocumentVerdict[] }>('POST', '/v1/announcements', { announcements }))
        .verdicts
    },
    submitCertificate: (bytes: Uint8Array): Promise<CertificateResponse> =>
      requestJson('POST', '/v1/certificates', { certificate: toBase64(bytes) }),
    bundle: (id: string): Promise<BundleUploadStatus> => requestJson('GET', `/v1/bundles/${id}`),
    putManifest: (id: string, manifest: Uint8Array): Promise<BundleUploadStatus> =>
      requestJson('PUT', `/v1/bundles/${id}/manifest`, manifest),
    /** Uploads one file of a bundle. If `bytes` is an async iterable, the client sends each chunk before it takes the next one. */
    putFile: (id: string, path: string, bytes: Uint8Array | AsyncIterable<Uint8Array>): Promise<BundleUploadStatus> =>
      requestJson('PUT', `/v1/bundles/${id}/file?path=${encodeURIComponent(path)}`, bytes),
    putFiles: (id: string, bytes: AsyncIterable<Uint8Array>): Promise<BundleUploadStatus> =>
      requestJson('PUT', `/v1/bundles/${id}/files`, bytes),
    makeDeltas: async (id: string, base: string): Promise<number> =>
      (await requestJson<{ bytes: number }>('POST', `/v1/bundles/${id}/deltas?base=${base}`)).bytes,
    copies: async (id: string, keeper?: string): Promise<readonly PeerBundleAvailability[]> =>
      (
        await requestJson<{ copies: PeerBundleAvailability[] }>(
          'POST',
          `/v1/bundles/${id}/copies?${toQueryString({ keeper })}`
        )
      ).copies,
    /** Stops the peer. Resolves when the process of the peer has ended. */
    stop: (): Promise<void> => requestJson('POST', '/v1/stop'),
    /** Yields the status of the peer, and then all later events. Ends when the peer stops. */
    async *events(): AsyncGenerator<ControlEvent> {
      yield* readEvents<ControlEvent>(await open('GET', '/v1/events'))
    }
  }
}

interface AnnouncementsBody {
  readonly announcements: ReadonlyArray<{ readonly envelope: string; readonly ageMs: number }>
}

interface RequestTarget extends ControlApiAccess {
  readonly method: string
  readonly path: string
  readonly signal: AbortSignal | undefined
}

type Body = Json | Uint8Array | AsyncIterable<Uint8Array>

async function send({ signal, authorization, ...target }: RequestTarget, body?: Body): Promise<IncomingMessage> {
  const isStream = isAsyncIterable(body)
  const isBytes = isStream || body instanceof Uint8Array
  const payload = body === undefined || isBytes ? body : JSON.stringify(body)
  const headers = {
    authorization,
    [instarReleaseHeader]: instarVersion,
    ...omitUndefined({
      'content-type': payload === undefined ? undefined : isBytes ? 'application/octet-stream' : 'application/json',
      'content-length':
        payload === undefined || isStream ? undefined : Buffer.byteLength(payload as string | Uint8Array)
    })
  }
  const response = await new Promise<IncomingMessage>((resolve, fail) => {
    const outgoing = request({ ...target, headers, ...omitUndefined({ signal }) }, resolve).on('error', fail)
    // The peer may respond and disconnect before the upload ends. The upload error is then ignored, because the promise has already
    // resolved.
    if (isStream) sendChunks(body, outgoing).catch((thrown: unknown) => outgoing.destroy(thrown as Error))
    else outgoing.end(payload)
  })
  const status = response.statusCode ?? 0
  // A response without the release header comes from a development build that predates Instar's first release. Such a build does not check
  // the CLI's release either, so check the compatibility here.
  const isUnreleased = response.headers[instarReleaseHeader] === undefined && (status < 300 || status === 404)
  const mismatch = isUnreleased ? validateCliRelease(target.path, instarVersion, '0.0.0') : undefined
  if (mismatch !== undefined) {
    response.destroy()
    throw mismatch
  }
  if (status < 300) return response
  const failure: unknown = await json(response).catch(() => undefined)
  throw toRemoteError(failure, status)
}

/** Streams a request body. Reads the next chunk only after the previous one is flushed, so all chunks can share one buffer. */
async function sendChunks(chunks: AsyncIterable<Uint8Array>, outgoing: ClientRequest): Promise<void> {
  const write = promisify((chunk: Uint8Array, done: (error?: Error | null) => void) => void outgoing.write(chunk, done))
  for await (const chunk of chunks) await write(chunk)
  outgoing.end()
}

function isAsyncIterable(body: Body | undefined): body is AsyncIterable<Uint8Array> {
  return typeof body === 'object' && body !== null && Symbol.asyncIterator in body
}

function toQueryString(fields: object): string {
  const given = Object.entries(fields).filter(([, value]) => value !== undefined)
  return new URLSearchParams(Object.fromEntries(given.map(([name, value]) => [name, String(value)]))).toString()
}

const eventDataPrefix = 'data: '

/** Reads server-sent events. The peer writes each event on one line, so this simple parser is sufficient. */
async function* readEvents<Event>(stream: Readable): AsyncGenerator<Event> {
  // The stream emits an error when the peer stops. While the loop below runs, the loop handles that error. This listener prevents a crash
  // if the error arrives after the loop has ended.
  stream.on('error', () => undefined)
  stream.setEncoding('utf8')
  let rest = ''
  try {
    for await (const chunk of stream) {
      const lines = (rest + String(chunk)).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines)
        if (line.startsWith(eventDataPrefix)) yield JSON.parse(line.slice(eventDataPrefix.length)) as Event
    }
  } finally {
    stream.destroy()
  }
}

async function* throwOnErrorEvent(
  events: AsyncIterable<WatchedResult | { error: unknown }>
): AsyncGenerator<WatchedResult> {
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
