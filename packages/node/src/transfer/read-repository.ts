// tuf-js reads a mirror in the strict order of the TUF standard, so that the mirror cannot mix old and new files. This is only a first
// check: the peer verifies each document again. A running peer never loads this module.
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { InstarError, messageOf, toOneLine } from '@instar/formats'
import { createTemporaryFolder, resolveTemporaryRoot, translateDiskErrors } from '@instar/disk'
import { delegatedRoles, documentBytesMax, type TrustState } from '@instar/signer/internal'
import { Updater, type Fetcher } from 'tuf-js'
import { DownloadHTTPError } from 'tuf-js/dist/error.js'
import { createMirrorFileError, type MirrorFetcher } from './mirror-fetcher.js'

export interface ReadTufRepositoryInit {
  readonly mirror: Pick<MirrorFetcher, 'fetch'>
  /** The root document that the reader trusts already. */
  readonly root: Uint8Array
  /** The descriptors that the reader already has. They are not downloaded again. */
  readonly known: TrustState['descriptors']
  readonly onStep?: ((step: string) => void) | undefined
}

/** The verified documents of a mirror, in the order in which a peer accepts them. */
export interface MirrorDocuments {
  readonly metadata: readonly Uint8Array[]
  readonly descriptors: readonly Uint8Array[]
}

/** tuf-js parses a document before it verifies the signatures. So give tuf-js the same strict size limits that a peer applies (§5). */
const tufSizeLimits = {
  rootMaxLength: documentBytesMax.root,
  timestampMaxLength: documentBytesMax.timestamp,
  snapshotMaxLength: documentBytesMax.snapshot,
  targetsMaxLength: documentBytesMax.targets
}

/**
 * Reads and verifies all documents of a mirror. Expiry is checked against the system clock.
 * @throws InstarError MirrorRefused, Unreachable, Timeout
 */
export async function readTufRepository(init: ReadTufRepositoryInit): Promise<MirrorDocuments> {
  const folder = await translateDiskErrors(resolveTemporaryRoot(), async () => createTemporaryFolder('instar-mirror-'))
  const fetcher = new TufFetcher(init.mirror, folder)
  try {
    return await downloadAndVerify(folder, fetcher, init)
  } catch (thrown) {
    throw fetcher.toUserError(thrown)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

async function downloadAndVerify(
  folder: string,
  fetcher: TufFetcher,
  { root, known, onStep }: ReadTufRepositoryInit
): Promise<MirrorDocuments> {
  await translateDiskErrors(folder, () => writeFile(join(folder, 'root.json'), root))
  const updater = new Updater({
    metadataDir: folder,
    targetDir: folder,
    metadataBaseUrl: 'mirror://metadata',
    targetBaseUrl: 'mirror://targets',
    fetcher,
    config: tufSizeLimits
  })
  onStep?.('metadata')
  await updater.refresh()
  // Look up a dummy path of each delegated role, because that lookup makes tuf-js load the role's document.
  for (const role of delegatedRoles) await updater.getTargetInfo(`${role}/any`)
  const verified = (role: string) => readFile(join(folder, `${role}.json`))
  const documents = await Promise.all(['targets', ...delegatedRoles, 'snapshot', 'timestamp'].map(verified))

  const { signed } = JSON.parse(String(documents[0])) as { readonly signed: { readonly targets: object } }
  const descriptors: Uint8Array[] = []
  for (const path of Object.keys(signed.targets)) {
    const target = /^upgrades\/\d+$/.test(path) ? await updater.getTargetInfo(path) : undefined
    if (target === undefined) continue
    const held = known.get(target.hashes['sha256'] ?? '')
    if (held === undefined) onStep?.(path)
    descriptors.push(held?.bytes ?? (await readFile(await updater.downloadTarget(target))))
  }
  return { metadata: [root, ...fetcher.roots, ...documents], descriptors }
}

/**
 * Adapts a `MirrorFetcher` to the fetcher interface of tuf-js. A `MirrorFetcher` can also read directories, follows no redirects, and gives
 * up on slow servers.
 */
class TufFetcher implements Fetcher {
  /** All fetched root documents. tuf-js stores only the newest one, but the peer needs the whole chain. */
  readonly roots: Uint8Array[] = []
  readonly #mirror: ReadTufRepositoryInit['mirror']
  readonly #folder: string
  #lastFile = 'root.json'
  #failure: unknown

  constructor(mirror: ReadTufRepositoryInit['mirror'], folder: string) {
    this.#mirror = mirror
    this.#folder = folder
  }

  async downloadBytes(url: string, bytesMax: number): Promise<Buffer> {
    const { hostname, pathname } = new URL(url)
    const place = hostname === 'metadata' ? 'metadata' : 'targets'
    this.#lastFile = place + pathname
    const bytes = await this.#mirror.fetch(place, pathname.slice(1).split('/'), bytesMax).catch((thrown: unknown) => {
      this.#failure = thrown
      throw thrown
    })
    if (bytes === undefined) throw new DownloadHTTPError('it is not there', 404)
    if (pathname.endsWith('.root.json')) this.roots.push(bytes)
    return Buffer.from(bytes)
  }

  async downloadFile<T>(url: string, bytesMax: number, use: (file: string) => Promise<T>): Promise<T> {
    const file = join(this.#folder, 'download')
    const bytes = await this.downloadBytes(url, bytesMax)
    await translateDiskErrors(file, () => writeFile(file, bytes))
    return use(file)
  }

  /**
   * Converts an error of tuf-js to an error for the user. tuf-js drops the error code of a failed download, and does not name the file that
   * it rejects.
   */
  toUserError(thrown: unknown): InstarError {
    const cause = this.#failure ?? thrown
    if (cause instanceof InstarError) return cause
    return createMirrorFileError(this.#lastFile, toOneLine(messageOf(cause).replace(/^Unable to load .*?Error: /, '')))
  }
}
