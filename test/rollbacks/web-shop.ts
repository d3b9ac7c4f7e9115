import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { LocalPeer } from '@instar/cli/testing'
import { onTestFinished } from 'vitest'
import { AuthorWorkspace } from '../fixtures/releases.js'

const code = readFileSync(join(import.meta.dirname, '../fixtures/web-shop.mjs'), 'utf8')
const releaseVariants = [
  'sound',
  'new-look',
  'all-500',
  'invoices-500',
  'refunds-500',
  'no-orders',
  'slow',
  'lost-field',
  'no-login',
  'lock-out'
]

/** The customer's session cookie, which no log, status or file of a peer may contain. */
export const session = 'c2VjcmV0IHNlc3Npb24'

/** Starts peers that run the shop. The author's folder has one release for each variant, most of which contain a bug. */
export async function startShop(count = 1, ...words: string[]) {
  const files = releaseVariants.flatMap(flaw => [[`${flaw}/main.mjs`, code] as const, [`${flaw}/flaw`, flaw] as const])
  const author = await AuthorWorkspace.with(Object.fromEntries(files))
  const peers = await author.start('--program sound --ready /health -- {node} main.mjs {data} {port}', count, ...words)
  return { author, peers }
}

/** Sends a request as the customer. Returns undefined for a correct response, and otherwise a description of the wrong one. */
export async function visit(peer: LocalPeer, request: string): Promise<string | undefined> {
  const [method = '', path = ''] = request.split(' ')
  const init = { method, headers: { cookie: `session=${session}` }, redirect: 'manual' } as const
  const response = await fetch(new URL(path, peer.httpUrl), init)
  const text = await response.text()
  const isRight = response.ok && (method === 'POST' || (path === '/orders' ? text.includes('total') : text !== ''))
  if (!isRight) return `${request}: ${response.status} ${text}`
  const stylesheet = /href="(.*?)"/.exec(text)?.[1]
  return stylesheet && visit(peer, `GET ${stylesheet}`)
}

/** Logs in, and uses each route once. */
export async function browse(peer: LocalPeer): Promise<void> {
  for (const request of ['POST /login', 'GET /', 'GET /orders', `GET /invoices/7?key=${session}`, 'POST /refunds/7']) {
    const wrong = await visit(peer, request)
    if (wrong !== undefined) throw new Error(wrong)
  }
}

/**
 * Sends 20 requests a second, of which 2 % are invoices and 2 % refunds. Returns a function that stops the requests, and lists the wrong
 * responses.
 */
export function keepShopping(peer: LocalPeer): () => Promise<string[]> {
  const answers: Array<Promise<string | undefined>> = []
  const timer = setInterval(() => {
    const count = answers.length
    const rare = { 10: `GET /invoices/${count}`, 35: `POST /refunds/${count}` }[count % 50]
    answers.push(visit(peer, rare ?? (count % 2 === 0 ? 'GET /' : 'GET /orders')).catch(String))
  }, 50)
  onTestFinished(() => clearInterval(timer))
  return async () => {
    clearInterval(timer)
    return (await Promise.all(answers)).filter(each => each !== undefined)
  }
}
