import { cp, mkdir, readdir, writeFile } from 'node:fs/promises'
import { basename, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { InstarError } from '@instar/formats'
import { quote } from 'shlex'
import type { CliCommand } from '../command.js'
import { addDryRunOption, type DryRunOptions, type JsonOptions } from '../options/global.js'
import { findInstarPackage, packInstarPackage, type InstalledPackage } from '../project/pack-package.js'

/** The project template that this command copies. It is compiled with this package, which catches type errors in the template. */
const templateFolder = fileURLToPath(new URL('../../src/skeleton/', import.meta.url))
/** The template's file for each file of a new project. The test has another name here, so that Instar's own test runner skips it. */
const templateFiles = { 'src/app.ts': 'app.ts', 'src/app.test.ts': 'app-test.ts' }

export function addUpgradeNewCommand(upgrade: CliCommand): void {
  const command = upgrade
    .command('new')
    .argument('[folder]', 'a new or empty folder', '.')
    .summary('create an example project')
    .description(
      "Creates a small, commented project as a starting point for your own service. The project contains a list of tasks in src/, its test, and a packed copy of Instar's library for authors. The command then prints the steps to the first upgrade."
    )
    .withoutGlobals('--data', '--timeout')
    .examples('instar upgrade new my-service && cd my-service && npm install && npm run check && npm test')
    .run(async (io, name: string, options: JsonOptions & DryRunOptions) => {
      const folder = resolve(io.cwd, name)
      await assertEmpty(folder)
      const library = await findInstarPackage('@instar/simulator-runtime')
      const checker = await findInstarPackage('@instar/check')
      const settings = buildProjectConfigFiles(basename(folder), library, checker)
      const files = [...Object.keys(templateFiles), ...Object.keys(settings), library.packedFile, checker.packedFile]
      const dryRun = options.dryRun === true
      if (!dryRun) {
        await mkdir(folder, { recursive: true })
        io.line("Packing Instar's libraries…")
        // Pack the libraries before writing other files. If npm is missing, the folder is still empty and the user can retry.
        for (const { manifest } of [library, checker]) await packInstarPackage(manifest.name, folder)
        for (const [file, text] of Object.entries(settings)) await writeFile(join(folder, file), text)
        for (const [file, template] of Object.entries(templateFiles))
          await cp(join(templateFolder, template), join(folder, file))
      }
      io.result({ folder, files, dryRun }, () =>
        dryRun
          ? [`Would write ${files.join(', ')} to ${folder}.`]
          : [`Created a project in ${folder}.`, ...formatNextSteps(folder)]
      )
    })
  addDryRunOption(command)
}

/** Throws if the folder is not empty. A missing folder, or one that contains only a Git repository, counts as empty. */
async function assertEmpty(folder: string): Promise<void> {
  const existing = await readdir(folder).catch((thrown: unknown) => {
    const { code } = thrown as NodeJS.ErrnoException
    if (code === 'ENOENT') return []
    throw code === 'ENOTDIR' ? new InstarError('BadInput', `${folder} is not a folder: name a new folder.`) : thrown
  })
  if (existing.some(each => each !== '.git'))
    throw new InstarError('BadInput', `${folder} is not empty: name a new folder.`)
}

function formatNextSteps(folder: string): readonly string[] {
  return [
    '',
    'Install the packages, run the tests, and commit. Instar finds old versions in git.',
    `  cd ${quote(folder)}`,
    '  npm install && npm run check && npm test',
    '  git init && git add . && git commit -m "Start the service"',
    '',
    'Try src/app.ts while you edit it, until Ctrl-C:',
    '  instar dev src/app.ts',
    '',
    'Run it in a network that keeps its data:',
    '  instar network create --class src/app.ts --no-passphrase',
    '  instar peer start --listen /ip4/127.0.0.1/tcp/0',
    '',
    'In a second terminal, in the same folder, save a task:',
    `  instar call save 1 '{"title":"Try Instar","done":true}'`,
    '',
    'Rename the field title to summary in src/, and release that:',
    '  instar upgrade draft src/app.ts',
    '  instar upgrade check src/upgrade-from-v1.ts --histories 20',
    '  git add . && git commit -m "Rename title to summary"',
    '  instar release src/upgrade-from-v1.ts --title Summary --probation 1s --stable 1s',
    '  instar call list --at-version 1',
    '  instar call list --at-version 2'
  ]
}

/**
 * Returns the contents of a new project's configuration files, keyed by file name. The project installs the packages `library` and
 * `checker` from local tarballs.
 */
export function buildProjectConfigFiles(
  name: string,
  library: InstalledPackage,
  checker: InstalledPackage
): Readonly<Record<string, string>> {
  // A test checks that these dependency versions match the versions that Instar itself uses.
  const packageJson = {
    name: name.toLowerCase().replaceAll(/[^a-z0-9._-]+/g, '-'),
    version: '0.0.0',
    private: true,
    type: 'module',
    engines: { node: '>=26' },
    scripts: {
      check: 'tsc',
      test: 'node check-node.js && node --test'
    },
    dependencies: { [library.manifest.name]: `file:${library.packedFile}`, zod: '4.7.4' },
    devDependencies: {
      [checker.manifest.name]: `file:${checker.packedFile}`,
      '@types/node': '26.6.13',
      typescript: '6.0.3'
    },
    // npm warns of each install script that is not listed here. LevelDB's script compiles it on a machine without a prebuilt binary.
    allowScripts: { 'classic-level': true, 'msgpackr-extract': false },
    // Pin this version. A registry can lack binaries of newer versions, which makes `npm ci` fail (docs/dependencies.md).
    overrides: { 'msgpackr-extract': '3.0.7' }
  }
  return {
    'package.json': formatJsonFile(packageJson),
    'tsconfig.json': formatJsonFile(tsconfig),
    '.gitignore': gitignore,
    '.npmrc': npmrc,
    'check-node.js': checkNode
  }
}

const tsconfig = {
  compilerOptions: {
    target: 'ES2023',
    module: 'NodeNext',
    strict: true,
    noEmit: true,
    types: ['node'],
    // Node runs the TypeScript files directly, which needs these options.
    allowImportingTsExtensions: true,
    erasableSyntaxOnly: true,
    verbatimModuleSyntax: true,
    // A web page's script can import a stylesheet, which has no type declarations.
    noUncheckedSideEffectImports: false,
    skipLibCheck: true
  },
  include: ['src']
}

const gitignore = `node_modules/
/upgrade/
/halt.json
/resume.json
# These folders contain private keys.
/keys/
/.instar-keys/
/.instar/
# The sources of old versions, which instar upgrade draft recreates from git.
/.instar-sources/
`

const npmrc = `# Instar is not on a registry. These settings keep npm and npx from installing a stranger's package with its name.
@instar:registry=https://instar-is-not-on-a-registry.invalid/
yes=false
`

const checkNode = `// An old Node cannot run TypeScript. It would find no tests, and report success.
if (parseInt(process.versions.node) < 26) {
  console.error(\`The tests need Node.js 26 or newer; this is \${process.versions.node}.\`)
  process.exitCode = 1
}
`

function formatJsonFile(value: object): string {
  return `${JSON.stringify(value, undefined, 2)}\n`
}
