#!/usr/bin/env node
// Old syntax only, so that an old Node can parse this file and say what is wrong instead of printing a stack trace.
if (parseInt(process.versions.node) < 26) {
  console.error('instar needs Node.js 26 or newer; this is ' + process.versions.node + '.')
  process.exitCode = 1
} else if (!process.versions.zstd) {
  console.error(
    'instar needs zstd, which Node.js ' + process.versions.node + ' lacks: install an official build of Node.js.'
  )
  process.exitCode = 1
} else if (process.pid === 1 && process.getBuiltinModule('node:fs').existsSync('/bin/sh')) {
  var command = [process.execPath].concat(process.execArgv, process.argv.slice(1))
  process.execve('/bin/sh', ['sh', import.meta.dirname + '/init.sh'].concat(command), process.env)
} else {
  // Node keeps compiled code in this folder if it may write there. Its default folder is shared by all users, who could plant code in it.
  var cache = process.getBuiltinModule('node:path').join(import.meta.dirname, '../dist/bundled/compiled')
  process.getBuiltinModule('node:module').enableCompileCache(cache)
  // Both bundles contain all commands. One starts a peer faster, and the other starts short commands faster.
  var runsPeer = process.argv[2] === 'join' || (process.argv[2] === 'peer' && process.argv[3] === 'start')
  import(runsPeer ? '../dist/bundled/peer.js' : '../dist/bundled/main.js').catch(function (error) {
    console.error(error)
    process.exitCode = 1
  })
}
