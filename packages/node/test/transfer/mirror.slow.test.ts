import { execFile } from 'node:child_process'
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { createServer, type RequestListener, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { dataPaths } from '@instar/disk'
import { Updater } from 'tuf-js'
import { afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { makeNetwork, type TestNetwork } from '../../../network/test/authors.js'
import { countStoredDocuments, createStoppedPeer, testBundleId, withStoppedPeer } from '../carried.js'
import { temporaryDirectory } from '../../../network/test/peers.js'
import { exportMirror, type ExportedMirror } from '../../src/transfer/export-mirror.js'
import { openMirror } from '../../src/transfer/mirror-fetcher.js'
import { importMirror } from '../../src/transfer/import-mirror.js'

let net: TestNetwork
let documents: readonly Uint8Array[]
/** The data directory of a stopped peer with two versions and their bundle. */
let author: string
/** The directory of the mirror that this peer has exported. */
let mirror: string
let exported: ExportedMirror

beforeAll(async () => {
  net = await makeNetwork()
  documents = [...net.documents, ...(await net.next())]
  author = await createStoppedPeer(net.network, documents, true)
  mirror = join(await temporaryDirectory(), 'mirror')
  exported = await exportFrom(author, mirror)
})

const servers: Server[] = []
afterEach(async () => {
  for (const server of servers.splice(0)) {
    server.closeAllConnections()
    await new Promise(done => server.close(done))
  }
})

function exportFrom(directory: string, to: string): Promise<ExportedMirror> {
  return withStoppedPeer(directory, async peer =>
    exportMirror({
      peer,
      path: to,
      nowMs: Date.now(),
      bundles: dataPaths(directory).bundles
    })
  )
}

function importTo(directory: string, source: string) {
  return withStoppedPeer(directory, peer =>
    importMirror({ peer, mirror: openMirror(source, { cwd: '/' }), nowMs: Date.now(), withBundles: true })
  )
}

async function listen(answer: RequestListener): Promise<string> {
  const server = createServer(answer)
  servers.push(server)
  await new Promise<void>(done => server.listen(0, '127.0.0.1', done))
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Serves a directory like an ordinary web server. */
function serve(directory: string): Promise<string> {
  return listen((request, response) => {
    readFile(resolve(directory, `.${decodeURIComponent(request.url ?? '')}`)).then(
      bytes => response.end(bytes),
      () => response.writeHead(404).end()
    )
  })
}

/** Copies the mirror, so that a test can damage the copy. */
async function copyOfMirror(): Promise<string> {
  const copy = join(await temporaryDirectory(), 'mirror')
  await cp(mirror, copy, { recursive: true })
  return copy
}

describe('a static mirror', () => {
  it('is a standard TUF repository: tuf-js reads it over HTTP and finds the descriptor', async () => {
    expect(exported).toMatchObject({ kept: 0, bundles: [testBundleId], missingBundles: [] })
    const url = await serve(mirror)
    const directory = await mkdtemp(join(tmpdir(), 'instar-tuf-js-'))
    try {
      await cp(join(mirror, 'metadata', '1.root.json'), join(directory, 'root.json'))
      const updater = new Updater({
        metadataDir: directory,
        metadataBaseUrl: `${url}/metadata`,
        targetDir: directory,
        targetBaseUrl: `${url}/targets`
      })
      await updater.refresh()
      const target = await updater.getTargetInfo('upgrades/2')
      expect(target).toBeDefined()
      const path = await updater.downloadTarget(target!)
      expect(Buffer.from(documents.at(-1)!).equals(await readFile(path))).toBe(true)
    } finally {
      await rm(directory, { recursive: true })
    }
  })

  it.each(['directory', 'address'])('can be imported by a new peer from its %s, with all code', async kind => {
    const peer = await createStoppedPeer(net.network)
    const source = kind === 'directory' ? mirror : await serve(mirror)
    expect(await importTo(peer, source)).toMatchObject({ unused: 0, bundles: [testBundleId], missingBundles: [] })
    expect(await countStoredDocuments(peer)).toEqual(await countStoredDocuments(author))
    expect(await importTo(peer, source)).toMatchObject({ documents: 0, bundles: [] })
  })

  it('brings a new peer every root document, and not only the newest', async () => {
    const renewed = await makeNetwork()
    const { signed } = renewed.state().roots[0]!
    const roots = [
      await renewed.sign('root', { ...signed, version: 2 }),
      await renewed.sign('root', { ...signed, version: 3 })
    ]
    const from = await createStoppedPeer(renewed.network, [
      ...renewed.documents,
      ...roots,
      ...(await renewed.refresh())
    ])
    const directory = await temporaryDirectory()
    await exportFrom(from, directory)
    expect(await readdir(join(directory, 'metadata'))).toContain('3.root.json')
    const peer = await createStoppedPeer(renewed.network)
    await importTo(peer, directory)
    expect(await countStoredDocuments(peer)).toEqual(await countStoredDocuments(from))
  })

  it('keeps its files when exported again, and the timestamp is written last', async () => {
    const directory = await copyOfMirror()
    expect(await exportFrom(author, directory)).toMatchObject({ written: 0 })
    const newer = await createStoppedPeer(net.network, [...documents, ...(await net.refresh())], true)
    expect(await exportFrom(newer, directory)).toMatchObject({ written: 1 })
    const names = await readdir(join(directory, 'metadata'))
    expect(names.filter(each => each.endsWith('.new'))).toEqual([])
  })

  it('replaces nothing on a peer that is newer', async () => {
    const ahead = await createStoppedPeer(net.network, [...documents, ...(await net.next())])
    const before = await countStoredDocuments(ahead)
    expect(await importTo(ahead, mirror)).toMatchObject({ documents: 0 })
    expect(await countStoredDocuments(ahead)).toEqual(before)
  })

  it('is not written without a fresh timestamp for all documents, and the error says what is missing', async () => {
    const [root, targets] = documents
    const directory = join(await temporaryDirectory(), 'mirror')
    await expect(exportFrom(await createStoppedPeer(net.network), directory)).rejects.toThrow(
      'does not know the network'
    )
    const halfway = await createStoppedPeer(net.network, [root!, targets!])
    await expect(exportFrom(halfway, directory)).rejects.toThrow('no timestamp and snapshot of it')
    const other = await makeNetwork()
    const news = await other.next()
    const targetsOnly = news.filter(
      each => Buffer.from(each).includes('"_type":"targets"') || !Buffer.from(each).includes('"signed"')
    )
    const unconfirmed = await createStoppedPeer(other.network, [...other.documents, ...targetsOnly])
    await expect(exportFrom(unconfirmed, directory)).rejects.toThrow('a peer with online keys will write one')
    const incomplete = await createStoppedPeer(net.network, documents.slice(0, -1))
    await expect(exportFrom(incomplete, directory)).rejects.toThrow('the descriptor of version 2 is not here')
    const old = await makeNetwork({}, Date.now() - 30 * 86_400_000)
    await expect(exportFrom(await createStoppedPeer(old.network, old.documents), directory)).rejects.toThrow(
      'was fresh only until'
    )
  })
})

describe('a malicious mirror', () => {
  it('arbitrary software: the mirror of another network', async () => {
    const peer = await createStoppedPeer((await makeNetwork()).network)
    await expect(importTo(peer, mirror)).rejects.toMatchObject({ code: 'MirrorRefused' })
    expect(await countStoredDocuments(peer)).toMatchObject({ documents: 0 })
  })

  it.each(['metadata', 'targets', 'bundles'])('wrong length or hash below %s ends the import', async place => {
    const directory = await copyOfMirror()
    const files = (await readdir(join(directory, place), { recursive: true, withFileTypes: true })).filter(each =>
      each.isFile()
    )
    const peer = await createStoppedPeer(net.network)
    for (const { parentPath, name } of files.filter(each => each.name !== '1.root.json')) {
      const bytes = await readFile(join(parentPath, name))
      await writeFile(join(parentPath, name), Buffer.concat([bytes.subarray(1), bytes.subarray(0, 1)]))
    }
    await expect(importTo(peer, directory)).rejects.toThrow()
    expect(await withStoppedPeer(peer, each => each.bundle(testBundleId))).toMatchObject({ complete: false })
  })

  it('freeze: an expired mirror is refused', async () => {
    const peer = await createStoppedPeer(net.network)
    vi.useFakeTimers({ toFake: ['Date'], now: exported.freshUntilMs + 1000 })
    onTestFinished(() => void vi.useRealTimers())
    await expect(importTo(peer, mirror)).rejects.toThrow(/timestamp.json .* is expired/)
  })

  it('mix and match: an older targets document under the new name is refused, and nothing is imported', async () => {
    const directory = await copyOfMirror()
    await writeFile(join(directory, 'metadata', '2.targets.json'), documents[1]!)
    const peer = await createStoppedPeer(net.network)
    await expect(importTo(peer, directory)).rejects.toMatchObject({
      code: 'MirrorRefused',
      detail: { file: 'metadata/2.targets.json' }
    })
    expect(await countStoredDocuments(peer)).toMatchObject({ documents: 0 })
  })

  it('a server that fails halfway is reported as unreachable, and not as a forgery', async () => {
    const timestamp = await readFile(join(mirror, 'metadata', 'timestamp.json'))
    const url = await listen(({ url: path = '' }, response) => {
      if (path.includes('timestamp')) response.end(timestamp)
      else response.writeHead(path.includes('root') ? 404 : 503).end()
    })
    await expect(importTo(await createStoppedPeer(net.network, documents), url)).rejects.toMatchObject({
      code: 'Unreachable'
    })
  })

  it('link tricks: links out of the directory are refused, and so are pipes', async () => {
    const timestamp = (directory: string) => join(directory, 'metadata', 'timestamp.json')
    const peer = await createStoppedPeer(net.network)
    const out = await copyOfMirror()
    await rm(timestamp(out))
    await symlink(timestamp(mirror), timestamp(out))
    await expect(importTo(peer, out)).rejects.toThrow('a link leads out of the mirror')
    const folder = await copyOfMirror()
    await rm(join(folder, 'metadata'), { recursive: true })
    await symlink(join(mirror, 'metadata'), join(folder, 'metadata'))
    // The operator may pass a symbolic link to the mirror directory.
    expect(await importTo(peer, folder)).toMatchObject({ unused: 0 })
    const pipe = await copyOfMirror()
    await rm(timestamp(pipe))
    await promisify(execFile)('mkfifo', [timestamp(pipe)])
    await expect(importTo(peer, pipe)).rejects.toThrow('not an ordinary file')
    const inside = await copyOfMirror()
    await rm(timestamp(inside))
    await mkdir(timestamp(inside))
    await expect(importTo(peer, inside)).rejects.toThrow('not an ordinary file')
  })

  it('endless data: a file longer than its limit is refused', async () => {
    let sent = 0
    const url = await listen((_, response) => {
      const more = () => {
        while (!response.destroyed && response.write(Buffer.alloc(65_536, 0x20))) sent += 65_536
      }
      response.on('drain', more)
      more()
    })
    const peer = await createStoppedPeer(net.network, documents)
    await expect(importTo(peer, url)).rejects.toThrow('longer than the 65536 bytes')
    expect(sent).toBeLessThan(64 * 1024 * 1024)
  })

  it('slow retrieval: a silent server and a very slow one both time out', async () => {
    const fetcherOf = (url: string) => openMirror(url, { cwd: '/', timeouts: { silenceMs: 200, wholeMs: 600 } })
    const silent = await listen(() => undefined)
    await expect(fetcherOf(silent).fetch('metadata', ['timestamp.json'], 100)).rejects.toMatchObject({
      code: 'Timeout'
    })
    const dropping = await listen((_, response) => {
      const timer = setInterval(() => response.write(' '), 50)
      response.on('close', () => clearInterval(timer))
    })
    await expect(fetcherOf(dropping).fetch('metadata', ['timestamp.json'], 1000)).rejects.toMatchObject({
      code: 'Timeout'
    })
  })

  it('follows no redirect, and distinguishes a server error from a missing file', async () => {
    const url = await listen((request, response) => {
      const status = { '/a': 302, '/b': 500, '/c': 404, '/d': 403 }[request.url?.replace('/metadata', '') ?? ''] ?? 200
      response.writeHead(status, status === 302 ? { location: '/elsewhere' } : {}).end('x')
    })
    const fetcher = openMirror(url, { cwd: '/' })
    await expect(fetcher.fetch('metadata', ['a'], 10)).rejects.toMatchObject({ code: 'MirrorRefused' })
    await expect(fetcher.fetch('metadata', ['b'], 10)).rejects.toMatchObject({ code: 'Unreachable' })
    expect(await fetcher.fetch('metadata', ['c'], 10)).toBeUndefined()
    expect(await fetcher.fetch('metadata', ['d'], 10)).toBeUndefined()
    expect(await fetcher.fetch('metadata', ['e'], 10)).toEqual(new Uint8Array(Buffer.from('x')))
    expect(() => openMirror('http://[/', { cwd: '/' })).toThrow('not the address of a mirror')
    const unreachable = openMirror('http://127.0.0.1:1', { cwd: '/' })
    await expect(unreachable.fetch('metadata', ['e'], 10)).rejects.toMatchObject({ code: 'Unreachable' })
  })
})
