import { readdir, rm } from 'node:fs/promises'
import { resolve } from 'node:path'
import { InstarError } from '@instar/core'
import { isThere, stateFolderOf } from '@instar/node/control'
import type { AdmissionPolicy } from '@instar/signer'
import { Option } from 'commander'
import { buildGenesis, type Genesis } from '../authoring/build-genesis.js'
import type { Command } from '../command.js'
import { adoptHelp, maybeAdopt, type AdoptOptions } from '../options/adopt.js'
import { addDryRunOption, addJsonOption, type JsonOptions, type WriteOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import { collect } from '../options/numbers.js'
import {
  addNewPassphraseOptions,
  newProtectionOf,
  unencryptedWords,
  type NewPassphraseOptions
} from '../options/passphrase.js'
import { openWords } from './network-policy.js'

interface Options extends AdoptOptions, JsonOptions, WriteOptions, NewPassphraseOptions {
  readonly class: readonly string[]
  readonly data?: string
  readonly keys: string
  readonly name: string
  readonly durability: 'os' | 'disk'
  readonly policy: AdmissionPolicy
}

export function addNetworkCreate(network: Command): void {
  const command = network
    .command('create')
    .summary('create a new network')
    .description(
      'Creates the keys and the trust documents of a new network, builds the classes of version 1, and prepares the data directory of the first peer. Start that peer with instar peer start. The first peer is already admitted; admit other peers with a ticket or with instar admit. Keep the keys safe, because anyone who has them can publish upgrades for all peers. The keys are encrypted with a passphrase.'
    )
    .requiredOption('--class <[name=]module>', 'the module that defines a class of version 1; may be repeated', collect)
    .option('--data <dir>', 'data directory of the first peer (default: $INSTAR_DATA, or .instar in this folder)')
    .requiredOption('--keys <dir>', 'folder for the new private keys')
    .option('--adopt <dir>', adoptHelp)
    .option('--name <text>', 'the title of version 1', 'Genesis')
    .option(
      '--durability <kind>',
      'os: acknowledged writes survive a killed process; disk: they also survive a power cut',
      'os'
    )
    .addOption(
      new Option(
        '--policy <policy>',
        `which peers take part in upgrade decisions: "certificate" (admitted peers) or "open" (all peers). ${openWords}`
      )
        .choices(['certificate', 'open'])
        .default('certificate')
    )
    .addHelpText(
      'after',
      `
Example:
  $ instar network create --class IntSet=./int-set.ts --data ./one --keys ./keys
  $ instar peer start --data ./one

In a script, where you cannot type a passphrase:
  $ instar network create --class ./int-set.ts --data ./one --keys ./keys --passphrase-file ./secret`
    )
    .run(async (io, options: Options) => {
      const directory = dataDirectoryOf(options, io)
      if ((await isThere(directory)) && (await readdir(directory)).length > 0)
        throw new InstarError('BadInput', `${directory} is not empty: name a new folder for the first peer.`)
      const modules = options.class.map(text => parseClass(text, io.cwd))
      // Ask for the passphrase before the slow build, so that the user learns at once if it is missing.
      const protection = options.dryRun === true ? 'unencrypted' : await newProtectionOf(options, io)
      const genesis = await buildGenesis({ ...options, modules, nowMs: io.now() })
      for (const hint of genesis.hints) io.line(io.style('yellow', `Note: ${hint}`))
      if (options.dryRun === true) {
        const record = { dryRun: true, classes: genesis.classes, data: directory, keys: resolve(io.cwd, options.keys) }
        io.result(record, () => `Would create a network with ${genesis.classes.join(', ')} in ${directory}.`)
        return
      }
      const network = await maybeAdopt(options, directory, io)
        .then(() => genesis.write(directory, resolve(io.cwd, options.keys), protection))
        .catch(async (thrown: unknown) => {
          // Remove the data that `--adopt` copied, because the next attempt needs an empty folder.
          if (options.adopt !== undefined) await rm(stateFolderOf(directory), { recursive: true, force: true })
          throw thrown
        })
      io.result({ network, classes: genesis.classes, data: directory, keys: resolve(io.cwd, options.keys) }, () => [
        `Created the network ${network}.`,
        `Its private keys are in ${options.keys}. Keep them safe: their holder decides which code all peers run.`,
        ...(protection === 'unencrypted' ? [io.style('yellow', unencryptedWords)] : []),
        ...(options.policy === 'open' ? [io.style('yellow', openWords)] : []),
        'One stolen key is enough to control this network. Require several signers with instar network rotate: with 3 of 4 keys, one dishonest holder can do no harm.',
        '',
        ...nextCommands(options.data ?? directory, options, genesis)
      ])
    })
  addJsonOption(addDryRunOption(addNewPassphraseOptions(command)))
}

function nextCommands(at: string, { keys, policy }: Options, { classes, hasPrograms }: Genesis): readonly string[] {
  const allow = hasPrograms ? ' --allow-programs' : ''
  const named = classes.length === 1 ? [''] : classes.map(each => ` --class ${each}`)
  const join = (of: string) =>
    policy === 'open'
      ? `instar ticket --data ${at} | instar join -${of}`
      : `instar ticket --data ${at} --keys ${keys}${of} | instar join -`
  return [
    'Start its first peer:',
    `  instar peer start --data ${at}${named[0] ?? ''}${allow}`,
    'Then, in another terminal, the next one:',
    ...named.map(of => `  ${join(of)} --data <another folder>${allow}`)
  ]
}

function parseClass(text: string, cwd: string): { name: string | undefined; entry: string } {
  const [, name, path = ''] = /^(?:([A-Za-z][A-Za-z0-9._-]*)=)?(.+)$/.exec(text) ?? []
  if (path === '')
    throw new InstarError('BadInput', `--class ${text} names no module: write --class IntSet=./int-set.ts.`)
  return { name, entry: resolve(cwd, path) }
}
