import { readdir, rm, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { noServiceClassName } from '@instar/core'
import {
  describeSourceCommit,
  formatNameList,
  InstarError,
  listFolderVolumes,
  type SourceCommit,
  omitUndefined
} from '@instar/formats'
import type { ImageBuildContext } from '@instar/images'
import { dataPaths, pathExists } from '@instar/node/control'
import { buildClass } from '../authoring/build-class.js'
import { buildGenesis, type BuiltGenesis, type GenesisInit } from '../authoring/build-genesis.js'
import { formatProgramFileChanges } from '../authoring/file-changes.js'
import {
  assertNoPrivateFolderInside,
  buildClassFromFolder,
  buildClassFromProgram,
  isSameOrInsideFolder
} from '../authoring/program-folder.js'
import { buildProgramFromImages, classifySourceArgument, withImageWorkspace } from '../authoring/program-images.js'
import type { CliCommand } from '../command.js'
import { assertPeerInstallable, installPeer } from '../install/install-peer.js'
import type { Io } from '../io.js'
import {
  addDryRunOption,
  addPeerNameOption,
  addVerboseOption,
  type JsonOptions,
  type VerboseOptions,
  resolveNewDataDirectory
} from '../options/global.js'
import { addInstallOptions, installOnlyFlags, type InstallOptions } from '../options/install.js'
import {
  addNewPassphraseOptions,
  resolveNewKeyProtection,
  unencryptedKeysWarning,
  type NewPassphraseOptions
} from '../options/keystore.js'
import { addAddressOptions } from '../options/listeners.js'
import {
  addFolderAdoptionOptions,
  addProgramOptions,
  type FolderAdoptionOptions,
  maybeAdoptFolders,
  type ProgramCliOptions,
  toProgramSettings
} from '../options/program.js'
import { collectOptionValues } from '../options/values.js'
import { readGitCheckout } from '../project/git.js'
import { addGitignoreToDefaultKeystore } from '../trust/keystore.js'
import { createToken } from '../trust/new-token.js'

interface Options
  extends FolderAdoptionOptions, JsonOptions, InstallOptions, NewPassphraseOptions, ProgramCliOptions, VerboseOptions {
  readonly class?: readonly string[]
  readonly token?: string
  readonly private?: true
  readonly program?: string
  readonly data?: string
  readonly keys: string
  readonly name?: string
  readonly listen?: readonly string[]
  readonly announce?: readonly string[]
  readonly title: string
  readonly durability: 'os' | 'disk'
}

type BuildOptions = Options & { readonly workplace: ImageBuildContext; readonly isWithoutService: boolean }

export function addNetworkCreateCommand(network: CliCommand): void {
  const command = network
    .command('create')
    .argument(
      '[command...]',
      'with --program, after --: the command that starts the program in its folder; the peer fills in {data} and {port}'
    )
    .summary('create a new network')
    .description(
      'Creates the keys and the trust documents of a new network, builds the classes of version 1, and prepares the data directory of the first peer. Start that peer with instar peer start, or on a server with --install. The first peer is already admitted as a support member; admit other peers with instar invite or instar member admit. Keep the keys safe, because anyone who has them can publish upgrades for all peers. The keys are encrypted with a passphrase.'
    )
    .option(
      '--class <[name=]module>',
      'the module that defines a class of version 1; may be repeated; add --class none for a first peer without a service',
      collectOptionValues
    )
    .option(
      '--program <dir>',
      'instead of --class: the folder, .tar.gz, container image or compose file of an existing program, which runs unchanged'
    )
  addProgramOptions(addPeerNameOption(command), 'port').keysOption('folder for the new private keys')
  addAddressOptions(addInstallOptions(addFolderAdoptionOptions(command)))
    .option(
      '--token <name>',
      'also create a token with which a client can call all methods for two years, and print its secret'
    )
    .option(
      '--private',
      'hide the members from strangers, and their names from each other; members call each other only if a release declares it; cannot be changed later'
    )
    .option('--title <text>', 'the title of version 1', 'Genesis')
    .option(
      '--durability <kind>',
      'os: acknowledged writes survive a killed process; disk: they also survive a power cut',
      'os'
    )
    .onlyWith('--adopt', ['--copy'])
    .onlyWith('--install', [...installOnlyFlags, '--listen', '--announce'])
    .addHelpText(
      'after',
      `
Example:
  $ instar network create --class IntSet=./int-set.ts --data ./one --keys ./keys
  $ instar peer start --data ./one

A program that you already have:
  $ instar network create --program ./gitea-1.25.4 --adopt /var/lib/gitea --ready /api/healthz -- ./gitea web --work-path {data} --port {port}

A container image, or a compose file:
  $ instar network create --program docker://gitea/gitea:1.25.4-rootless
  $ instar network create --program compose.yaml

In a script, where you cannot type a passphrase:
  $ instar network create --class ./int-set.ts --data ./one --keys ./keys --passphrase-file ./secret`
    )
    .run((io, run: readonly string[], options: Options) =>
      withImageWorkspace(io, workplace => runNetworkCreate(run, { ...extractNoClassOption(options), workplace }, io))
    )
  addDryRunOption(addVerboseOption(addNewPassphraseOptions(command), 'the full id of the network'))
}

/**
 * Removes the value `none` from the modules that `--class` names, and sets `isWithoutService` if that value was given.
 * @throws InstarError BadInput
 */
function extractNoClassOption({ class: given = [], ...options }: Options): Omit<BuildOptions, 'workplace'> {
  const modules = given.filter(each => each !== noServiceClassName)
  const isWithoutService = modules.length < given.length
  if (isWithoutService && options.adopt !== undefined)
    throw new InstarError('BadInput', `A peer with --class ${noServiceClassName} has no data, so leave out --adopt.`)
  return { ...options, ...(modules.length > 0 && { class: modules }), isWithoutService }
}

function listAdoptedFolders(adopt: Options['adopt']): string[] {
  return [adopt?.data ?? [], Object.values(adopt?.volumes ?? {})].flat()
}

/** Throws if `--adopt` names a volume that no program declares, because no program would ever see the adopted folder. */
function assertVolumesDeclared({ adopt }: Options, modules: GenesisInit['modules']): void {
  const declared = modules.flatMap(({ module }) => listFolderVolumes(module.builtProgram?.program))
  const name = Object.keys(adopt?.volumes ?? {}).find(each => !declared.includes(each))
  if (name !== undefined)
    throw new InstarError(
      'BadInput',
      `The program has no volume ${name}: ${declared.length > 0 ? `choose from ${declared.join(', ')}, or ` : ''}declare it, as in --volume ${name}:kept.`
    )
}

/** Checks early that the folders of `--adopt` exist. The adoption checks this too, but only after the passphrase prompt and the slow build. */
async function assertAdoptedFoldersExist({ adopt }: Options, io: Io): Promise<void> {
  for (const folder of listAdoptedFolders(adopt))
    if (!(await pathExists(resolve(io.cwd, folder))))
      throw new InstarError('BadInput', `The folder ${folder} does not exist: create it, or correct --adopt.`)
}

async function assertAdoptedOwnersShifted({ adopt, install }: Options, io: Io): Promise<void> {
  const { assertNoDockerOwnerIds } = await import('../install/users.js')
  assertNoDockerOwnerIds(
    listAdoptedFolders(adopt).map(each => dataPaths(resolve(io.cwd, each)).root),
    install === true
  )
}

function assertKeysOutsideData({ adopt, copy, keys }: Options, io: Io): void {
  const inPlace = listAdoptedFolders(adopt).filter(each => copy !== true || each !== adopt?.data)
  if (!inPlace.some(each => isSameOrInsideFolder(resolve(io.cwd, each), resolve(io.cwd, keys)))) return
  throw new InstarError(
    'BadInput',
    `The service could read the keys, because ${keys} is inside the folder of --adopt: name another folder with --keys.`
  )
}

async function runNetworkCreate(run: readonly string[], options: BuildOptions, io: Io): Promise<void> {
  const isClass = options.class !== undefined && Object.keys(toProgramSettings(options, run)).length === 0
  const kind = options.program && (await classifySourceArgument(options.program, io.cwd)).kind
  const isProgram = options.class === undefined && (run.length > 0 || (kind !== 'folder' && kind !== 'module'))
  if (!(options.program === undefined ? isClass : isProgram))
    throw new InstarError(
      'BadInput',
      'Specify what the network runs: either --class <module>, or --program <dir> with its options, followed by -- and its command.'
    )
  const directory = resolveNewDataDirectory(options, io)
  const install = options.install && prepareInstall(directory, options, io)
  if ((await pathExists(directory)) && (await readdir(directory)).length > 0) {
    const other = install === undefined ? '' : ' To start the peer that is there, run instar peer start --install.'
    throw new InstarError('BadInput', `${directory} is not empty: name a new folder for the first peer.${other}`)
  }
  assertKeysOutsideData(options, io)
  await assertAdoptedFoldersExist(options, io)
  if (kind === 'image' || kind === 'compose') await assertAdoptedOwnersShifted(options, io)
  const first = options.token === undefined ? undefined : createToken({ name: options.token, scope: 'write' }, io.now())
  // Ask for the passphrase before the slow build, so that the user learns at once if it is missing.
  const protection = options.dryRun === true ? 'unencrypted' : await resolveNewKeyProtection(options, io)
  const modules = await buildModules(run, options, io)
  assertVolumesDeclared(options, modules)
  const source = await readSourceCommit(options, directory, io)
  const genesis = buildGenesis({ ...options, token: first?.token, modules, source, nowMs: io.now() })
  for (const line of formatProgramFileChanges(genesis.files, io)) io.line(line)
  for (const hint of genesis.hints) io.line(io.style('yellow', `Note: ${hint}`))
  const record = {
    classes: genesis.classes,
    files: genesis.files,
    source,
    data: directory,
    keys: resolve(io.cwd, options.keys)
  }
  if (options.dryRun === true) {
    io.result(
      { dryRun: true, ...record },
      () => `Would create a network with ${genesis.classes.join(', ')} in ${directory}.`
    )
    return install?.()
  }
  const network = await maybeAdoptFolders(options, directory, io)
    .then(() => genesis.write(directory, resolve(io.cwd, options.keys), protection))
    .catch(async (thrown: unknown) => {
      // Remove the data that `--adopt` copied, because the next attempt needs an empty folder.
      if (options.adopt !== undefined)
        for (const name of ['state', 'stateBinding', 'serviceConfig', 'images'] as const)
          await rm(dataPaths(directory)[name], { recursive: true, force: true })
      throw thrown
    })
  await addGitignoreToDefaultKeystore(options.keys, io)
  // `--program` implies `allowPrograms` for the first peer, because its operator has typed the program's command.
  const config = omitUndefined({
    name: options.name,
    ...(options.isWithoutService
      ? { className: noServiceClassName }
      : { allowPrograms: options.program !== undefined || undefined })
  })
  if (Object.keys(config).length > 0)
    await writeFile(join(directory, 'config.json'), `${JSON.stringify(config)}\n`, { mode: 0o600 })
  io.result({ network, ...record, ...omitUndefined({ secret: first?.secret }) }, () => [
    `Created a network with ${formatNameList(genesis.classes)}${source === undefined ? '' : `, from ${describeSourceCommit(source)}`}.`,
    options.verbose === true ? `  id    ${network}` : [],
    `  data  ${options.data ?? directory} holds the first peer's identity and data. Do not delete it.`,
    `  keys  ${options.keys} holds the private keys. Keep them safe.`,
    first === undefined ? [] : `The secret of the token ${first.token.name}, shown only now: ${first.secret}`,
    '',
    [
      'One stolen key decides which code all peers run. To require several signers, see instar keys rotate.',
      ...(protection === 'unencrypted' ? [unencryptedKeysWarning] : [])
    ].map(each => io.style('yellow', `! ${each}`)),
    '',
    install === undefined ? formatNextCommands(options.data ?? directory, options, genesis) : []
  ])
  await install?.()
}

async function readSourceCommit(
  options: BuildOptions,
  dataDirectory: string,
  io: Io
): Promise<SourceCommit | undefined> {
  const { class: classes = [], program, keys } = options
  const sources =
    program === undefined ? classes.map(text => parseClassOption(text, io.cwd).entry) : [resolve(io.cwd, program)]
  const checkout = await readGitCheckout(sources, [dataDirectory, resolve(io.cwd, keys)])
  return checkout && { commit: checkout.commit, isClean: checkout.isClean }
}

/** Checks that the machine allows an installation, before any key is created. The returned function installs the first peer. */
function prepareInstall(dataDirectory: string, options: Options, io: Io): () => Promise<void> {
  assertPeerInstallable(dataDirectory, options)
  if (isSameOrInsideFolder(dataDirectory, resolve(io.cwd, options.keys)))
    throw new InstarError(
      'BadInput',
      `The peer's user would own the keys in ${dataDirectory}: name another folder with --keys.`
    )
  const addresses = omitUndefined({
    listen: options.listen,
    announce: options.announce?.filter(each => each !== 'none')
  })
  return () => installPeer({ peer: { dataDirectory, ...addresses }, options, isFirstPeer: true }, io)
}

async function buildModules(run: readonly string[], options: BuildOptions, io: Io): Promise<GenesisInit['modules']> {
  const settings = toProgramSettings(options, run)
  if (options.program !== undefined) {
    const source = await classifySourceArgument(options.program, io.cwd)
    const given = [options.keys, ...listAdoptedFolders(options.adopt)].map(each => resolve(io.cwd, each))
    const privateFolders = [resolveNewDataDirectory(options, io), ...given]
    if (source.kind !== 'folder' && source.kind !== 'module') {
      const built = await buildProgramFromImages(source, { ...options, privateFolders, given: settings })
      return [{ name: undefined, module: await buildClassFromProgram(built, source.path) }]
    }
    assertNoPrivateFolderInside(source.path, privateFolders)
    return [{ name: undefined, module: await buildClassFromFolder(source.path, settings) }]
  }
  const modules = []
  for (const { name, entry } of (options.class ?? []).map(text => parseClassOption(text, io.cwd)))
    modules.push({ name, module: await buildClass(entry) })
  return modules
}

function formatNextCommands(
  at: string,
  { keys, program, isWithoutService }: BuildOptions,
  { classes, hasPrograms }: BuiltGenesis
): readonly string[] {
  const allow = hasPrograms ? ' --allow-programs' : ''
  const named = classes.length === 1 ? [''] : classes.map(each => ` --class ${each}`)
  const joinCommand = (of: string) => `instar invite --data ${at} --keys ${keys}${of} | instar join -`
  return [
    'Start its first peer:',
    `  instar peer start --data ${at}${isWithoutService ? '' : `${named[0] ?? ''}${program === undefined ? allow : ''}`}`,
    'Then, in another terminal, the next one:',
    ...named.map(of => `  ${joinCommand(of)} --data <another folder>${allow}`)
  ]
}

function parseClassOption(text: string, cwd: string): { name: string | undefined; entry: string } {
  const [, name, path = ''] = /^(?:([A-Za-z][A-Za-z0-9._-]*)=)?(.+)$/.exec(text) ?? []
  if (path === '')
    throw new InstarError('BadInput', `--class ${text} names no module: write --class IntSet=./int-set.ts.`)
  return { name, entry: resolve(cwd, path) }
}
