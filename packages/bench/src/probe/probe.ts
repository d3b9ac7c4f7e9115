import { get, type IncomingMessage, type RequestOptions } from 'node:http'
import { text } from 'node:stream/consumers'

export interface PeerUsageProbeInit {
  readonly socketPath: string
  /** The probe counts the bytes of all connections that the peer accepts at this port. */
  readonly port?: number
  readonly isProfiled?: boolean
}

/** The resources that the peer's own process has used since its start. Its host process is not included. */
export interface PeerResourceUsage {
  readonly cpuMs: number
  readonly receivedBytes: number
  readonly sentBytes: number
  /** The bytes sent on all streams of gossipsub, without the headers of Yamux, Noise, TCP and IP. */
  readonly gossipBytes: number
  readonly gossipWrites: number
  readonly residentBytes: number
}

/** Measures a real peer of any build from inside its process. */
export class PeerUsageProbe {
  /** The environment variables that load the probe. The peer must be started with them. */
  readonly env: Readonly<Record<string, string>>
  readonly #socketPath: string

  constructor(init: PeerUsageProbeInit) {
    this.#socketPath = init.socketPath
    this.env = {
      NODE_OPTIONS: `--import ${new URL('./main.js', import.meta.url).href}`,
      BENCH_PROBE: JSON.stringify(init)
    }
  }

  async fetchUsage(): Promise<PeerResourceUsage> {
    return JSON.parse(await httpGetText({ socketPath: this.#socketPath, path: '/usage' })) as PeerResourceUsage
  }

  /**
   * Returns the text of a `.cpuprofile` for the time since the last call, or since the start. The probe must have been created with the
   * option `isProfiled`.
   */
  takeProfile(): Promise<string> {
    return httpGetText({ socketPath: this.#socketPath, path: '/profile' })
  }
}

/** Sends a GET request on a new connection. @throws Error unless the status is a success */
export async function httpGetText(options: RequestOptions): Promise<string> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get({ agent: false, ...options }, resolve).on('error', reject)
  })
  const body = await text(response)
  if ((response.statusCode ?? 0) >= 300) throw new Error(`GET ${options.path} returned ${response.statusCode}: ${body}`)
  return body
}
