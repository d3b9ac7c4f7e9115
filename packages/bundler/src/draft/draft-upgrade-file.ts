import { readFile, rm } from 'node:fs/promises'
import { basename, dirname, join, parse } from 'node:path'
import { InstarError } from '@instar/formats'
import { createTemporaryFolder } from '@instar/disk'
import { draftGapName } from '@instar/simulator-runtime/derive'
import type { BuiltBundle } from '../build-bundle.js'
import { buildLocalModule } from '../build-specification.js'
import { writeBundle } from '../bundle-files.js'
import { listBundledAuthorFiles } from '../source-map.js'
import { askChild } from './ask-child.js'
import type { DraftChildReply, DraftChildRequest } from './draft-child.js'

/** The sources of one version of a class. */
export interface DraftSources {
  readonly version: number
  /** The absolute path of the module that exports the class, and the bundle that it builds. */
  readonly module: string
  readonly built: BuiltBundle
}

/** The input of {@link draftUpgradeFile}. */
export interface DraftUpgradeFileInit {
  readonly old: DraftSources
  readonly new: DraftSources
  /** The published bundle with which the old sources are compared. Leave it out if they are known to build it. */
  readonly running?: BuiltBundle | undefined
  /** The file with the old class's `defineCalls`, which lets the sample calls log in. */
  readonly specification?: string | undefined
  /** Returns the text with which the upgrade file imports a module. */
  readonly toImportPath: (module: string) => string
}

/** A drafted upgrade, or a clause that says how the old sources differ from the running code. */
export type DraftedUpgradeFile =
  | { readonly mismatch: string }
  | {
      readonly text: string
      /** False if the new class can be released without an upgrade, as far as its types show. */
      readonly isNeeded: boolean
      /** The number of places that the author must fill in. */
      readonly gaps: number
      /** False if no sample calls could show what the classes store. */
      readonly isSampled: boolean
    }

/** Random arguments can make a correct command run for ever. The draft then continues without samples. */
const samplingTimeoutMs = 30_000
const loadingTimeoutMs = 120_000
const needsValidator = new RegExp(`stored: \\{[^]*${draftGapName}|change\\(.*${draftGapName}`)

/**
 * Compares two versions of a class, and returns the text of a derived upgrade between them. It writes no file in the project.
 * The classes run in a confined process, which has no access to the network or to other files.
 *
 * @throws InstarError `BundleBuildFailed`, `BundleLoadFailed`
 */
export async function draftUpgradeFile(init: DraftUpgradeFileInit): Promise<DraftedUpgradeFile> {
  const { running, specification, toImportPath } = init
  const sides = { old: nameSourceFiles(init.old), new: nameSourceFiles(init.new) }
  const folder = createTemporaryFolder('instar-draft-')
  try {
    const exports = (side: 'old' | 'new') =>
      [...sides[side]].map(([name, path]) => `export * as ${name} from ${JSON.stringify(path)}`)
    const calls =
      specification === undefined ? [] : [`export { default as calls } from ${JSON.stringify(specification)}`]
    const module = join(folder, 'versions.mjs')
    await buildLocalModule(init.new.module, module, [...exports('old'), ...exports('new'), ...calls].join('\n'))
    if (running !== undefined) await writeBundle(folder, running)
    const request: DraftChildRequest = {
      module,
      running: running && join(folder, 'files', running.entry),
      old: { name: `v${init.old.version}`, modules: [...sides.old.keys()] },
      new: { name: `v${init.new.version}`, modules: [...sides.new.keys()] },
      oldText: (await Promise.all([...sides.old.values()].map(path => readFile(path, 'utf8')))).join('\n'),
      samples: true
    }
    let reply = await askChild<DraftChildReply>(request, folder, samplingTimeoutMs)
    const isSampled = !('flaw' in reply)
    if (!isSampled) reply = await askChild<DraftChildReply>({ ...request, samples: false }, folder, loadingTimeoutMs)
    if ('flaw' in reply)
      throw new InstarError(
        'BundleLoadFailed',
        `The two versions of ${init.new.module} cannot be compared: ${reply.flaw}.`
      )
    if ('mismatch' in reply) return reply
    const typed = reply.lines.map(line => `  ${line}`).join('\n')
    const body = /\.m?js$/.test(init.new.module) ? typed.replaceAll('.collections!', '.collections') : typed
    const gaps = body.split(draftGapName).length - 1
    const imports = (side: 'old' | 'new') => writeImports(sides[side], request[side].name, body, toImportPath)
    const text = `${[
      `// The upgrade from version ${init.old.version}. Instar has guessed it from the types, so check each line.`,
      '// In a fresh clone, `instar upgrade draft` recreates the old sources.',
      `import { ${body.includes('change(') ? 'change, ' : ''}defineUpgrade } from '@instar/simulator-runtime'`,
      ...imports('old'),
      ...imports('new')
    ].join('\n')}\n\nexport default defineUpgrade({\n${body}\n})\n`
    return { text, isNeeded: reply.isNeeded, gaps, isSampled }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** Gives each source file of a class a name for `import * as`: `V1` for its module, and then names such as `V1Contract`. */
function nameSourceFiles({ version, module, built }: DraftSources): Map<string, string> {
  const named = new Map([[`V${version}`, module]])
  const others = listBundledAuthorFiles(new TextDecoder().decode(built.files.get(built.entry)))
  for (const path of others.filter(each => each !== basename(module) && /\.[cm]?[jt]sx?$/.test(each))) {
    const words = parse(path).name.match(/[A-Za-z][A-Za-z0-9]*/g) ?? ['Module']
    let name = `V${version}${words.map(word => word.charAt(0).toUpperCase() + word.slice(1)).join('')}`
    while (named.has(name)) name += '_'
    named.set(name, join(dirname(module), path))
  }
  return named
}

/** Imports the class, and each source file that the upgrade uses. */
function writeImports(
  files: ReadonlyMap<string, string>,
  className: string,
  body: string,
  toImportPath: (module: string) => string
): string[] {
  return [...files].flatMap(([name, path], i) => {
    // The author fills gaps with the exports of the class's module.
    const isUsed = new RegExp(`\\b${name}[.[]`).test(body) || (i === 0 && needsValidator.test(body))
    const bindings = [...(i === 0 ? [className] : []), ...(isUsed ? [`* as ${name}`] : [])]
    return bindings.length === 0
      ? []
      : `import ${bindings.join(', ')} from '${toImportPath(path).replaceAll("'", "\\'")}'`
  })
}
