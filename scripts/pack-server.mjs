// Packs the instar command with its own Node, for a server that has no clone, compiler or registry. The archive is the part of this clone
// that a peer needs, in the same layout. So it runs the same files that the tests have run.

import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, realpathSync, renameSync, rmSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'

const root = dirname(import.meta.dirname)
const platform = `${process.platform}-${process.arch}`
const manifestOf = folder => JSON.parse(readFileSync(join(root, folder, 'package.json'), 'utf8'))

/** Writes the archive into a folder, and returns its name. Tests pass other options of tar, to save time. */
export function packServer(destination, tarOptions = ['--gzip']) {
  const node = `node_modules/node-${platform}`
  if (process.platform !== 'linux' || !existsSync(join(root, node)))
    throw new Error(
      `This clone cannot pack a server's archive on ${platform}: pack on Linux, with the server's kind of processor.`
    )
  const paths = [
    'bin',
    'LICENSE-APACHE',
    'LICENSE-MIT',
    'README.md',
    'CHANGELOG.md',
    'docs',
    'node_modules/.bin/node',
    `${node}/bin`,
    `${node}/LICENSE`,
    `${node}/package.json`,
    ...installedPackages().flatMap(filesOf)
  ]
  const name = `instar-${manifestOf('.').version}-${platform}.tgz`
  const partial = join(destination, `${name}.partial`)
  const options = [
    ...['--create', ...tarOptions, '--file', partial, '--transform=s,^,instar/,S', '--hard-dereference'],
    ...['--owner=0', '--group=0', '--mode=go=rX'],
    ...['*.map', '.tsbuildinfo', 'dist/bundled/compiled', ...listForeignSodium()].map(pattern => `--exclude=${pattern}`)
  ]
  try {
    execFileSync('tar', [...options, '--files-from=-'], { cwd: root, input: paths.join('\n') })
    renameSync(partial, join(destination, name))
  } finally {
    rmSync(partial, { force: true })
  }
  return name
}

/** Lists libsodium's builds for other machines, which have over 20 MB. */
function listForeignSodium() {
  const folder = 'node_modules/sodium-native/prebuilds'
  return readdirSync(join(root, folder)).flatMap(name => (name === platform ? [] : `${folder}/${name}`))
}

/** Lists the folders of all packages that the command needs at run time. A package inside another one is left out. */
function installedPackages() {
  const words = ['ls', '--workspace=@instar/cli', '--omit=dev', '--all', '--parseable', '--loglevel=error']
  const lines = execFileSync('npm', words, { cwd: root, encoding: 'utf8' }).trim().split('\n')
  const folders = lines.map(line => relative(root, line)).filter(folder => folder !== '')
  return folders.filter(folder => !folders.some(outer => folder.startsWith(`${outer}/`)))
}

/** A package of Instar is a link. Its published files come with it. */
function filesOf(folder) {
  const own = relative(root, realpathSync(join(root, folder)))
  if (own === folder) return [folder]
  const published = manifestOf(own).files.filter(each => !each.startsWith('!'))
  return [folder, ...['package.json', 'README.md', ...published].map(each => join(own, each))]
}
