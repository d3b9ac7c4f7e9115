// The application of the tutorial "Your own libp2p application", on peers whose nodes form a line.

import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { LocalPeer } from '@instar/cli/testing'
import { build } from 'esbuild'
import { expect } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'

const clone = join(import.meta.dirname, '../..')
export const patiently = { timeout: 60_000 }

/** A post as a node of version 1 or 2 lists it. */
export interface ListedPost {
  readonly id: string
  readonly source: 'own' | 'broadcast' | 'sync'
  readonly text?: string
  readonly body?: string
  readonly tags?: readonly string[]
}

/** Copies the application's sources to a new author's folder. */
export async function createFeedAuthor(): Promise<AuthorWorkspace> {
  const author = await AuthorWorkspace.with({ 'package.json': '{ "type": "module" }' })
  const filter = (path: string): boolean => !path.endsWith('/dist')
  await cp(join(clone, 'packages/examples/src/feed'), author.path(''), { recursive: true, filter })
  for (const version of ['v1', 'v2']) await buildFeed(author, version)
  return author
}

/** Bundles the application in a folder into its subfolder `dist`. */
export async function buildFeed(author: AuthorWorkspace, folder: string): Promise<void> {
  const [entry, outfile] = [author.path(`${folder}/feed.ts`), author.path(`${folder}/dist/feed.mjs`)]
  const nodePaths = [join(clone, 'node_modules')]
  await build({ entryPoints: [entry], outfile, nodePaths, bundle: true, platform: 'node', format: 'esm' })
}

/** Writes a copy of one of the author's files, with one text replaced. */
export async function writeVariant(
  author: AuthorWorkspace,
  from: string,
  to: string,
  old: string,
  next: string
): Promise<void> {
  const text = await readFile(author.path(from), 'utf8')
  expect(text).toContain(old)
  await writeFile(author.path(to), text.replace(old, next))
}

/** Starts peers of version 1. The node of each connects only to that of the previous peer. Returns them with the ports of their nodes. */
export async function startFeedLine(author: AuthorWorkspace, count: number) {
  const peers = await author.start('--class v1/program.ts', count, '--allow-programs')
  const ports = await Promise.all(peers.map(() => reserveFreePort()))
  await Promise.all(peers.map((peer, i) => configureFeed(peer, ports[i]!, ports[i - 1])))
  await awaitLine(peers)
  return { peers, ports }
}

export async function configureFeed(peer: LocalPeer, port: number, friend: number | undefined): Promise<void> {
  const friends = friend === undefined ? 'none' : `/ip4/127.0.0.1/tcp/${friend}`
  await peer.control.changeConfig({ set: { 'endpoint.p2p': String(port), FRIENDS: friends } })
}

export async function listNeighbours(peer: LocalPeer) {
  return (await fetchJson(peer, '/neighbours')) as Array<{ readonly score: number; readonly isInMesh: boolean }>
}

/** Waits until the nodes relay messages along the whole line. */
export async function awaitLine(peers: readonly LocalPeer[]): Promise<void> {
  const countMesh = async (peer: LocalPeer) => (await listNeighbours(peer)).filter(each => each.isInMesh).length
  const expected = peers.map((_, i) => Number(i > 0) + Number(i < peers.length - 1))
  await expect.poll(() => Promise.all(peers.map(countMesh)), patiently).toEqual(expected)
}

export async function listPosts(peer: LocalPeer): Promise<ListedPost[]> {
  return (await fetchJson(peer, '/posts')) as ListedPost[]
}

/** Approves a version at a peer, and waits for its trial. */
export async function upgradeFeed(author: AuthorWorkspace, peer: LocalPeer, version: number): Promise<void> {
  await peer.until(`knows version ${version}`, ({ newest }) => newest >= version)
  await author.succeed(`peer approve ${version} --data ${peer.dataDirectory}`)
  await peer.until(`runs version ${version}`, ({ running }) => running.version === version)
}
