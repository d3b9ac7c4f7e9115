// For each package, the packages that it may import.
// Every package may also import `formats`.
// Imports between a listed and an unlisted package are forbidden.
const arrows = {
  formats: [],
  core: [],
  signer: ['disk'],
  scheduler: [],
  'simulator-runtime': ['disk'],
  check: ['sandbox', 'simulator-runtime'],
  bundler: ['disk', 'sandbox', 'simulator-runtime', 'check'],
  images: ['disk', 'bundler'],
  rpc: [],
  disk: [],
  network: ['core', 'disk', 'signer', 'rpc'],
  sandbox: ['disk'],
  driver: ['core', 'disk', 'simulator-runtime', 'rpc', 'sandbox'],
  // The two drivers never import each other. `program` is a plug-in: of the product, only the command imports it.
  host: ['core', 'disk', 'simulator-runtime', 'rpc', 'sandbox', 'driver'],
  program: ['core', 'disk', 'simulator-runtime', 'sandbox', 'driver'],
  gateway: ['core', 'disk', 'signer', 'simulator-runtime', 'rpc', 'network', 'driver', 'host'],
  node: [
    'core',
    'disk',
    'signer',
    'scheduler',
    'simulator-runtime',
    'rpc',
    'network',
    'sandbox',
    'driver',
    'host',
    'gateway'
  ],
  // An application installs this package alone, so it imports no other one, not even `formats`.
  topics: [],
  client: ['rpc', 'simulator-runtime'],
  dashboard: ['node'],
  // Of `node`, the planner uses only the type of a status.
  planner: ['core', 'scheduler', 'bundler', 'node'],
  cli: [
    'core',
    'planner',
    'signer',
    'scheduler',
    'simulator-runtime',
    'check',
    'bundler',
    'images',
    'sandbox',
    'driver',
    'program',
    'node',
    'client',
    'dashboard'
  ],
  examples: ['topics', 'scheduler', 'simulator-runtime', 'check', 'client', 'dashboard', 'cli'],
  bench: ['core', 'signer', 'simulator-runtime', 'bundler', 'rpc', 'node', 'client', 'cli', 'examples', 'topics']
}

const pure = '^packages/(formats|core|scheduler|planner)/src/'
// The rules on the host's engine read the built files of the runtime, because those files have no imports of types.
const runtime = '^packages/simulator-runtime/dist/'
const entriesWithoutEngine = '(index|peer|topics|codec/index|web/index)[.](js|d[.]ts)$'
const among = names => `^packages/(${names.join('|')})/`

export default {
  forbidden: [
    ...Object.entries(arrows).map(([name, known]) => ({
      name: `arrows-of-${name}`,
      comment: `${name} may depend on ${['formats', ...known].join(', ')} (dependencies point inward).`,
      severity: 'error',
      from: { path: among([name]) },
      to: { path: '^packages/', pathNot: among([name, 'formats', ...known]) }
    })),
    {
      name: 'arrows-of-unknown',
      comment: 'Add the new package and its allowed dependencies to `arrows` in .dependency-cruiser.js.',
      severity: 'error',
      from: { path: '^packages/', pathNot: among(Object.keys(arrows)) },
      to: { path: among(Object.keys(arrows)) }
    },
    {
      name: 'client-never-imports-node',
      comment: 'A program that only calls a service must not depend on the peer package, @instar/node.',
      severity: 'error',
      from: { path: '^packages/client/' },
      to: { path: '^packages/node/', reachable: true }
    },
    {
      name: 'peer-never-loads-tuf-js',
      comment: 'Only the commands for mirrors need tuf-js. A peer verifies documents with @instar/signer.',
      severity: 'error',
      from: { path: '^packages/node/src/(index|control)[.]ts$' },
      to: { path: 'node_modules/tuf-js/', reachable: true }
    },
    {
      name: 'only-the-host-loads-the-engine',
      comment: "The peer's process runs no author's code. Import from @instar/simulator-runtime/peer.",
      severity: 'error',
      from: { path: '^packages/(driver|program|host|gateway|node)/src/', pathNot: '^packages/host/src/child/' },
      to: { path: runtime, pathNot: `${runtime}${entriesWithoutEngine}` }
    },
    {
      name: 'host-process-stays-apart',
      comment: "The files in child/ load the engine, so only the host's own process may import them.",
      severity: 'error',
      from: { path: '^packages/host/src/', pathNot: '^packages/host/src/child/' },
      to: { path: '^packages/host/src/child/' }
    },
    {
      name: 'entries-without-the-engine',
      comment: "Peers and authors' bundles load this entry point. Move the part that it needs out of the engine.",
      severity: 'error',
      from: { path: `${runtime}${entriesWithoutEngine}` },
      to: {
        path: `${runtime}(host-runtime[.]js|(build|call|code|conversion|open|rehearse)/)`,
        pathNot: `${runtime}code/(call-errors|config-resolver|upgrade-errors)[.]js$`,
        reachable: true
      }
    },
    {
      name: 'no-deep-imports',
      comment: 'Import another package through its exports, not from its source files.',
      severity: 'error',
      from: { path: '^packages/([^/]+)/' },
      to: { path: '^packages/[^/]+/src/', pathNot: '^packages/$1/' }
    },
    {
      name: 'no-tests-in-sources',
      severity: 'error',
      from: { path: '^packages/[^/]+/src/', pathNot: '[.]test[.]ts$' },
      to: { path: '^test/|^packages/[^/]+/test/|[.]test[.]ts$' }
    },
    {
      name: 'pure',
      comment: 'This package must be deterministic, so it must not import built-in Node modules.',
      severity: 'error',
      from: { path: pure, pathNot: '[.]test[.]ts$' },
      to: { dependencyTypes: ['core'] }
    },
    { name: 'no-cycles', severity: 'error', from: {}, to: { circular: true } },
    {
      name: 'no-folder-cycles',
      comment: 'Folders must not import each other. Move the shared part into the lower folder.',
      severity: 'error',
      scope: 'folder',
      from: { path: '^packages/[^/]+/src/' },
      to: { circular: true }
    },
    {
      name: 'resolvable',
      comment: 'The import cannot be resolved: a file or dependency is missing, or a package is not built yet.',
      severity: 'error',
      from: { pathNot: runtime },
      to: { couldNotResolve: true }
    }
  ],
  options: {
    doNotFollow: { path: ['node_modules', '(?<!^packages/simulator-runtime)/dist/', '/dist/.*[.]d[.]ts$'] },
    exclude: { path: '^packages/[^/]+/dist/[^/]+[.]tsbuildinfo$' },
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'node', 'default', 'types'],
      extensions: ['.ts', '.tsx', '.js', '.mjs', '.d.ts', '.json']
    }
  }
}
