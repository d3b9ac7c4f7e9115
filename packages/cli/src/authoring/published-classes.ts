import { join } from 'node:path'
import { classesAt, InstarError, type VersionLog } from '@instar/core'
import { bundleFolderOf } from '@instar/node/control'
import { withoutUpgrade, type BuiltClass } from './build-class.js'

/** Reads the classes of published versions from the bundles of the local peer, so that a command needs no old source. */
export class PublishedClasses {
  readonly #log: VersionLog
  readonly #dataDirectory: string

  constructor(log: VersionLog, dataDirectory: string) {
    this.#log = log
    this.#dataDirectory = dataDirectory
  }

  /**
   * Returns a class as it is at a version, without the upgrade that introduced it. The bundle is loaded only if its hash matches the signed
   * descriptor (R19).
   *
   * @throws InstarError `BundleUnavailable`, `BundleInvalid`, or `BadInput` if the version has no such class
   */
  async at(className: string, version: number): Promise<BuiltClass> {
    const { inspectModule, readBundle } = await import('@instar/bundler')
    const found = classesAt(this.#log, version).get(className)
    if (found === undefined)
      throw new InstarError('BadInput', `The network has no class ${className} at version ${version}.`)
    const { bundle, entry, program } = found
    const source = `${className} at version ${version}`
    const folder = bundleFolderOf(this.#dataDirectory, bundle)
    const held = await readBundle(folder).catch((cause: unknown) => {
      throw new InstarError(
        'BundleUnavailable',
        `The command needs the code of ${source}, but the peer in ${this.#dataDirectory} does not have it: use --data with a peer that has run it.`,
        { cause, detail: { bundle } }
      )
    })
    if (held.bundle !== bundle)
      throw new InstarError('BundleInvalid', `${folder} contains the bundle ${held.bundle}, not ${bundle}.`)
    const facts = await inspectModule(join(folder, 'files', entry))
    const builtProgram = program && { program, bundles: [], hints: [] }
    return withoutUpgrade({ built: { ...held, entry }, facts, builtProgram, source, hints: [] })
  }
}
