// Configures the API reference for the public packages. `npm run docs` writes the reference to reference/.
// `npm run check` only verifies that every export is documented.
// Each public entry in the `exports` of a package.json becomes one module of the reference.

import { readFileSync } from 'node:fs'
import { Converter } from 'typedoc'

const packages = ['simulator-runtime', 'check', 'client', 'core', 'formats', 'scheduler', 'signer', 'topics']

const entries = packages.flatMap(folder => {
  const { name, exports } = JSON.parse(
    readFileSync(new URL(`packages/${folder}/package.json`, import.meta.url), 'utf8')
  )
  return Object.entries(exports)
    .filter(
      ([entry, target]) =>
        target.types !== undefined && !['./internal', './derive', './shapes', './web'].includes(entry)
    )
    .map(([entry, { types }]) => ({
      name: name + entry.slice(1),
      source: types.replace('./dist/', `packages/${folder}/src/`).replace(/\.d\.ts$/, '.ts')
    }))
})

/** Renames each module to its import path. By default, TypeDoc names a module after its source file. */
function nameModules(app) {
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const { name, source } of entries) {
      const module = project.getChildByName([source.replace(/^packages\//, '').replace(/(\/index)?\.ts$/, '')])
      if (module === undefined) throw new Error(`there is no module of ${source} in the reference`)
      module.name = name
    }
  })
}

export default {
  name: 'Instar',
  entryPoints: entries.map(each => each.source),
  tsconfig: 'tsconfig.json',
  // Type errors are reported by a separate compiler run.
  skipErrorChecking: true,
  plugin: ['typedoc-plugin-markdown', nameModules],
  out: 'reference',
  readme: 'none',
  disableSources: true,
  validation: { notExported: false, invalidLink: true, notDocumented: true },
  packagesRequiringDocumentation: packages.map(folder => `@instar/${folder}`),
  requiredToBeDocumented: ['Class', 'Interface', 'Function', 'TypeAlias', 'Variable', 'Enum'],
  treatWarningsAsErrors: true
}
