// An HTTP client that uses the machine's certificates and proxy settings, as other command-line tools do. Node's `fetch` trusts only the
// certificates that come with Node, and ignores proxies.

import http, { type IncomingMessage } from 'node:http'
import https from 'node:https'
import { createSecureContext, getCACertificates } from 'node:tls'
import { InstarError } from '@instar/formats'

/** The environment variables of a process, from which the client reads the proxy settings. */
export type ProxyEnvironment = Readonly<Record<string, string | undefined>>

/**
 * Returns a function that sends GET requests to the server of `base`, and follows no redirect. It trusts the system's certificates, and
 * obeys `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.
 *
 * @throws InstarError BadInput for a proxy that it cannot use
 */
export function createWebClient(
  base: URL,
  env: ProxyEnvironment
): (url: URL, signal: AbortSignal) => Promise<IncomingMessage> {
  const isSecure = base.protocol === 'https:'
  const name = isSecure ? 'HTTPS_PROXY' : 'HTTP_PROXY'
  const proxyEnv = { [name]: resolveProxyUrl(name, env), NO_PROXY: env['no_proxy'] ?? env['NO_PROXY'] }
  const options = { keepAlive: true, proxyEnv }
  const agent = isSecure ? new https.Agent({ ...options, secureContext: createTlsContext() }) : new http.Agent(options)
  return (url, signal) =>
    new Promise((resolve, reject) => {
      // Listen for the abort directly, because Node's request does not report an abort while it waits for a proxy to respond.
      signal.addEventListener('abort', () => reject(signal.reason as Error), { once: true })
      const request = (isSecure ? https : http).get(
        url,
        { agent, signal, headers: { 'user-agent': 'instar' } },
        resolve
      )
      request.on('error', reject)
    })
}

function createTlsContext(): ReturnType<typeof createSecureContext> {
  return createSecureContext({ ca: [...new Set([...getCACertificates('default'), ...getCACertificates('system')])] })
}

function resolveProxyUrl(name: string, env: ProxyEnvironment): string | undefined {
  const text = env[name.toLowerCase()] || env[name]
  if (!text) return undefined
  const url = URL.parse(text.includes('://') ? text : `http://${text}`)
  if (url !== null && /^https?:$/.test(url.protocol)) return url.href
  // Leave the variable's value out of the message, because it can contain a password.
  throw new InstarError('BadInput', `${name} names no HTTP proxy: give it the form http://host:port, or remove it.`)
}
