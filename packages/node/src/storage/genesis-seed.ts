import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { InstarError, messageOf, parseBundleManifest } from '@instar/formats'
import * as z from 'zod'

/**
 * The files that `instar network create` writes for the first peer of a network. That peer has no neighbour to fetch them from, so it
 * imports them from its data directory. The peer verifies them like any other documents.
 */
export interface GenesisSeed {
  readonly network: string
  readonly name: string
  /** The trust documents, in the order in which they can be verified. */
  readonly documents: readonly Uint8Array[]
  readonly descriptor: Uint8Array
  readonly bundles: readonly SeedBundle[]
  /**
   * Certificates for the first peer, one for each class of version 1, keyed by class name. The peer uses only the certificate for its own
   * class.
   */
  readonly certificates: ReadonlyMap<string, Uint8Array>
}

interface SeedBundle {
  readonly id: string
  readonly manifest: Uint8Array
  readonly files: ReadonlyMap<string, Uint8Array>
}

const folderName = 'genesis'
const documentName = (i: number) => `document-${i + 1}.json`
const certificateName = (i: number) => `certificate-${i + 1}.json`
const indexSchema = z.strictObject({
  format: z.literal(1),
  network: z.string().regex(/^[0-9a-f]{64}$/),
  name: z.string().max(200),
  documents: z.int().min(1).max(16),
  bundles: z.array(z.string().regex(/^[0-9a-f]{64}$/)).max(64),
  /** The classes of the certificates, in the order of the certificate files. */
  certificates: z.array(z.string().regex(/^[A-Za-z][A-Za-z0-9._-]{0,63}$/)).max(64)
})

/** Writes the files of the genesis seed. `genesis.json` is written last, so a folder that contains it is complete. */
export async function writeGenesisSeed(dataDirectory: string, seed: GenesisSeed): Promise<void> {
  const folder = join(dataDirectory, folderName)
  await mkdir(dataDirectory, { recursive: true, mode: 0o700 })
  for (const [i, document] of seed.documents.entries())
    await writeFileWithParents(join(folder, documentName(i)), document)
  await writeFileWithParents(join(folder, 'descriptor.json'), seed.descriptor)
  for (const bundle of seed.bundles) {
    await writeFileWithParents(join(folder, 'bundles', bundle.id, 'manifest.json'), bundle.manifest)
    for (const [path, bytes] of bundle.files)
      await writeFileWithParents(join(folder, 'bundles', bundle.id, 'files', path), bytes)
  }
  for (const [i, certificate] of [...seed.certificates.values()].entries())
    await writeFileWithParents(join(folder, certificateName(i)), certificate)
  const { network, name, documents } = seed
  const index = {
    format: 1,
    network,
    name,
    documents: documents.length,
    bundles: seed.bundles.map(each => each.id),
    certificates: [...seed.certificates.keys()]
  }
  await writeFileWithParents(join(folder, 'genesis.json'), Buffer.from(`${JSON.stringify(index, undefined, 2)}\n`))
}

/** Reads the files of the genesis seed from a data directory. Undefined if there are none. @throws InstarError DataDirectoryDamaged */
export async function readGenesisSeed(dataDirectory: string): Promise<GenesisSeed | undefined> {
  const folder = join(dataDirectory, folderName)
  const text = await readFile(join(folder, 'genesis.json'), 'utf8').catch(() => undefined)
  if (text === undefined) return undefined
  try {
    const index = indexSchema.parse(JSON.parse(text))
    return {
      network: index.network,
      name: index.name,
      documents: await Promise.all(
        Array.from({ length: index.documents }, (_, i) => readFile(join(folder, documentName(i))))
      ),
      descriptor: await readFile(join(folder, 'descriptor.json')),
      bundles: await Promise.all(index.bundles.map(id => readSeedBundle(join(folder, 'bundles', id), id))),
      certificates: new Map(
        await Promise.all(
          index.certificates.map(async (each, i) => [each, await readFile(join(folder, certificateName(i)))] as const)
        )
      )
    }
  } catch (cause) {
    const message = `${folder} is damaged (${messageOf(cause)}); write it again with instar network create.`
    throw new InstarError('DataDirectoryDamaged', message, { cause })
  }
}

async function readSeedBundle(folder: string, id: string): Promise<SeedBundle> {
  const manifest = await readFile(join(folder, 'manifest.json'))
  const read = parseBundleManifest(manifest, id)
  if (read.verdict !== 'accept') throw new InstarError('BundleInvalid', read.detail)
  const paths = read.value.files.map(file => file.path)
  const files = await Promise.all(paths.map(async path => [path, await readFile(join(folder, 'files', path))] as const))
  return { id, manifest, files: new Map(files) }
}

async function writeFileWithParents(path: string, bytes: Uint8Array): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  await writeFile(path, bytes)
}
