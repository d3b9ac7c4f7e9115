import { isDeepStrictEqual } from 'node:util'
import {
  InstarError,
  isDirectEndpoint,
  listProgramProcesses,
  mainEndpointName,
  messageOf,
  omitUndefined,
  type ProgramPlan
} from '@instar/formats'
import { type BoundEndpoint, findBindError, type PluggedDriver, usesSecondaryPorts } from '@instar/driver'
import type { ConfigValues } from '@instar/simulator-runtime'
import pLimit from 'p-limit'
import { formatListenAddress, isLoopbackHost } from './http/listen-address.js'
import type { TcpSettings } from './tcp-listener.js'

/** An HTTP or TCP listener that has started. */
export interface RunningListener {
  readonly url: string
  readonly versionUrls?: readonly string[]
  /** Frees the port at once, and resolves when the last connection has ended. */
  stop(): Promise<void>
}

export interface EndpointListenersInit extends Pick<PluggedDriver, 'bindEndpoints'> {
  readonly listen: (endpoint: BoundEndpoint, settings: TcpSettings) => Promise<RunningListener>
  /** Runs when the status or the problems may have changed. */
  readonly onChange: () => void
}

const retryMs = 5000
const hostsWithLoopback = ['0.0.0.0', '::', '127.0.0.1']

/**
 * Keeps a listener open for each endpoint that the peer proxies, at the address that the operator has bound. A listener stays open while
 * the program switches or restarts, so that its callers can wait.
 */
export class EndpointListeners {
  /** The URLs of `--http` and `--tcp`, which lead to the main endpoint. */
  mainUrls: readonly string[] = []
  /** The URLs of the per-version listeners from the setting `http.versions`. Like `mainUrls`, they lead to the program's main endpoint. */
  versionUrls: readonly string[] = []
  readonly #init: EndpointListenersInit
  readonly #open = new Map<string, { readonly endpoint: BoundEndpoint; readonly listener: RunningListener }>()
  #program: ProgramPlan | undefined
  #endpoints: readonly BoundEndpoint[] = []
  /** One error message for each bound endpoint whose listener could not start. */
  problems: readonly string[] = []
  readonly #serialize = pLimit(1)
  #retry: NodeJS.Timeout | undefined
  #isStopped = false

  constructor(init: EndpointListenersInit) {
    this.#init = init
  }

  /** Opens and closes listeners so that they match the endpoints of the program that starts next. Never rejects. */
  reconcile(program: ProgramPlan | undefined, endpoints: readonly BoundEndpoint[]): Promise<void> {
    this.#program = program
    this.#endpoints = endpoints
    return this.#serialize(() => this.#update())
  }

  /** Describes the endpoints for the status. Returns undefined if no program runs. */
  status() {
    if (this.#program === undefined) return undefined
    const run = listProgramProcesses(this.#program)
      .flatMap(each => [...each.run, ...Object.values(each.env ?? {})])
      .join(' ')
    return this.#endpoints.map(({ name, kind, host, port }) => ({
      name,
      kind,
      port,
      // Report the IP address only if the program's command or environment uses the `{<endpoint>.host}` placeholder. Otherwise the program
      // chooses its own address.
      ...omitUndefined({ host: run.includes(`{${name}.host}`) ? host : undefined }),
      listeners: name === mainEndpointName ? [...this.mainUrls] : [this.#open.get(name)?.listener.url ?? []].flat()
    }))
  }

  /** Checks that each endpoint of the running program can be bound with these configuration values. @throws InstarError BadInput */
  async assertBindable(values: ConfigValues): Promise<void> {
    if (this.#program === undefined) return
    const endpoints = await this.#init.bindEndpoints(this.#program, values, usesSecondaryPorts(this.#endpoints))
    for (const endpoint of endpoints) {
      const before = this.#endpoints.find(each => each.name === endpoint.name)
      if (isDeepStrictEqual(endpoint, before)) continue
      const problem = validateBinding(endpoint, endpoints) ?? (await findRebindBlocker(endpoint, before))
      if (problem !== undefined) throw new InstarError('BadInput', `Nothing was changed, because ${problem}.`)
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#serialize(() => undefined)
    clearTimeout(this.#retry)
    await Promise.all([...this.#open.values()].map(({ listener }) => listener.stop()))
  }

  async #update(): Promise<void> {
    if (this.#isStopped) return
    const endpoints = this.#endpoints
    for (const [name, { endpoint, listener }] of this.#open) {
      const next = endpoints.find(each => each.name === name)
      if (next?.kind === endpoint.kind && isDeepStrictEqual(next.binding, endpoint.binding)) continue
      this.#open.delete(name)
      void listener.stop()
    }
    const problems = []
    for (const endpoint of endpoints) problems.push(await this.#maybeListen(endpoint))
    this.problems = problems.filter(each => each !== undefined)
    clearTimeout(this.#retry)
    if (this.problems.length > 0)
      this.#retry = setTimeout(() => void this.reconcile(this.#program, this.#endpoints), retryMs)
    this.#init.onChange()
  }

  /** Starts the endpoint's listener if it needs one. Returns an error message if the listener cannot start. */
  async #maybeListen(endpoint: BoundEndpoint): Promise<string | undefined> {
    const { name, binding } = endpoint
    if (binding === undefined || isDirectEndpoint(endpoint) || this.#open.has(name)) return undefined
    const problem = validateBinding(endpoint, this.#endpoints)
    if (problem !== undefined) return `The peer does not listen for the endpoint ${name}, because ${problem}.`
    try {
      const listener = await this.#init.listen(endpoint, {
        address: formatListenAddress(binding),
        public: binding.isPublic
      })
      this.#open.set(name, { endpoint, listener })
      return undefined
    } catch (thrown) {
      return messageOf(thrown)
    }
  }
}

function validateBinding(endpoint: BoundEndpoint, all: readonly BoundEndpoint[]): string | undefined {
  const { name, kind, binding } = endpoint
  if (binding === undefined || isDirectEndpoint(endpoint)) return undefined
  if (name === mainEndpointName)
    return `the main endpoint has an option of its own: stop the peer, and run \`instar peer start --${kind === 'tcp' ? kind : 'http'}\``
  if (kind === 'tcp' && !binding.isPublic && !isLoopbackHost(binding.host))
    return `other machines would reach ${name} without a token: set a password in the service, then run \`instar service endpoint bind ${name} ${formatListenAddress(binding)} --public\``
  const owner = all.find(each => each.kind !== 'udp' && each.port === binding.port)
  return owner !== undefined && hostsWithLoopback.includes(binding.host)
    ? `the program itself listens on port ${binding.port}: choose another port, or move the program with \`instar service endpoint pin ${owner.name} <port>\``
    : undefined
}

async function findRebindBlocker(
  endpoint: BoundEndpoint,
  before: BoundEndpoint | undefined
): Promise<string | undefined> {
  const { name, kind, binding = endpoint } = endpoint
  for (const { host, port } of [endpoint, binding]) {
    // If the endpoint already listens on this port, a test bind would fail. So bind to port 0 instead, which tests only the IP address.
    const isOwn = port === before?.port || port === before?.binding?.port
    const bindError = await findBindError({ kind, host, port: isOwn ? 0 : port })
    if (bindError !== undefined)
      return `the endpoint ${name} cannot get this address (${messageOf(bindError)}): choose another one`
  }
  return undefined
}
