// Follows docs/start/wordpress.md as an ordinary user. Both images start as root, and then leave it.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { writeImage } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { createMachines } from '../fixtures/software/machines.js'
import { fetchPeerStatus, longPollOptions } from '../fixtures/software/server.js'
import { extractShownCommands } from '../fixtures/terminal.js'

const root = join(import.meta.dirname, '../..')
const page = readFileSync(join(root, 'docs/start/wordpress.md'), 'utf8')
const [create, configure, start, release, ...daily] = extractShownCommands(page).map(each => each.command)
const tools = needs('root', 'network namespaces', 'crun', 'pasta', 'docker-compose', 'the files of .ci/fetch-software')

test(
  'WordPress converts its tables in a trial, and returns with the old ones',
  { ...tools, timeout: 1_800_000 },
  async () => {
    const [server] = (await createMachines({ isOrdinary: true })).servers
    const { folder, run } = server
    onTestFinished(async ({ task }) => {
      if (task.result?.state === 'fail') console.error(await run('instar why; instar log | tail -40 || true'))
      await run('instar peer stop || true')
    })
    const useImage = (suite: string) =>
      writeFileSync(
        join(folder, 'compose.yaml'),
        /^```yaml\n([^`]*)/m.exec(page)![1]!.replace('wordpress:6.1', `./${suite}`).replace('mariadb:11.8', './mariadb')
      )
    const get = (path: string, words = '') => run(`curl -sS --fail-with-body 'localhost:8080/${path}' ${words}`)
    const runs = (version: number) =>
      expect
        .poll(() => fetchPeerStatus(server), longPollOptions)
        .toMatchObject({ running: { version }, host: { isIdle: true } })
    await writeImages(folder)
    useImage('bookworm')
    await run(`echo a-test-password > db.txt && ${create} && ${configure}`)
    await run(start!, ['Press Ctrl-C…'])
    await runs(1)
    const form = 'weblog_title=Diary&user_name=admin&admin_password=a&admin_password2=a&admin_email=a@example.org'
    expect(await get('wp-admin/install.php?step=2', `-d '${form}'`)).toContain('Success')
    const before = await get('state.php')
    expect(before).toMatch(/^6\.1\S* 53496 Diary uploads:1 apache:0/)

    useImage('trixie')
    await run(`${release} --yes --stable 1h --no-wait`)
    await runs(2)
    expect((await fetchPeerStatus(server)).count).toMatchObject({
      counted: { tables: 12 },
      gaps: [expect.stringContaining('no health check')],
      losses: []
    })
    await get('wp-admin/upgrade.php?step=1')
    expect(await get('state.php')).toMatch(/^6\.8\S* (58|6\d)\d+ Diary uploads:1 apache:0/)
    await run('instar halt 2 --local --yes')
    await runs(1)
    expect(await get('state.php')).toBe(before)

    expect(await run(daily.map(each => `${each} < /dev/null`).join(' && '))).toMatch(/ db \| .*ready for connections/)
    expect(await get('wp-login.php', '-i -d log=admin -d pwd=change-me')).toContain('wordpress_logged_in')
    expect(await get('state.php')).toMatch(/ 64M$/)
    expect(readFileSync(join(folder, 'dump.sql'), 'utf8')).toMatch(/'Diary'.*Dump completed/s)
  }
)

const accounts = {
  'etc/passwd': 'root:x:0:0::/:\nweb:x:33:33::/:\nmysql:x:999:999::/:\n',
  'etc/group': 'web:x:33:\nmysql:x:999:\n'
}

const mariadb = {
  'run/mysqld/': { uid: 999 },
  'etc/mysql/my.cnf': '[server]\nuser=mysql\ndatadir=/var/lib/mysql\ninnodb_log_file_size=8M\n',
  start: `#!/bin/sh -e
    chown mysql: /var/lib/mysql; chmod 700 /var/lib/mysql
    [ -e /var/lib/mysql/mysql ] || mariadb-install-db --force --skip-test-db
    echo "CREATE DATABASE IF NOT EXISTS $MARIADB_DATABASE;
      GRANT ALL ON $MARIADB_DATABASE.* TO $MARIADB_USER IDENTIFIED BY '$MARIADB_PASSWORD';" > /run/mysqld/first.sql
    exec mariadbd --init-file=/run/mysqld/first.sql`
}

const wordpress = {
  'usr/bin/php': '#!/bin/sh\nexec php8.4 "$@"',
  start: `#!/bin/sh -e
    cp -r --update=none /usr/share/wordpress/. /var/www/html; chown -R web /var/www/html
    exec apache2 -f /apache.conf -D FOREGROUND`,
  'apache.conf': `ServerRoot /usr/lib/apache2/modules
    ${['mpm_prefork', 'authz_core', 'dir'].map(name => `LoadModule ${name}_module mod_${name}.so`).join('\n')}
    LoadModule php_module libphp8.4.so
    Listen 80\nUser web\nGroup web\nPidFile /dev/shm/pid\nErrorLog /dev/stderr\nDocumentRoot /var/www/html\nDirectoryIndex index.php
    <FilesMatch "[.]php$">\nSetHandler application/x-httpd-php\n</FilesMatch>`,
  'usr/local/etc/php/conf.d/own.ini': 'extension=mysqlnd\nextension=mysqli\nextension=ctype\ndisplay_errors=0\n',
  'usr/share/wordpress/wp-config.php': `<?php
    foreach (['HOST', 'USER', 'PASSWORD'] as $name) define("DB_$name", getenv("WORDPRESS_DB_$name"));
    define('DB_NAME', 'wordpress'); define('WP_HTTP_BLOCK_EXTERNAL', true); $table_prefix = 'wp_';
    require ABSPATH . 'wp-settings.php';`,
  'usr/share/wordpress/state.php': `<?php require 'wp-load.php';
    printf('%s %s %s uploads:%d apache:%d %s', $wp_version, get_option('db_version'), get_option('blogname'), is_writable('wp-content'), is_writable('/apache.conf'), ini_get('upload_max_filesize'));`
}

async function writeImages(folder: string): Promise<void> {
  const layer = (name: string) => readFileSync(join(root, `.cache/software/${name}.tar`))
  const config = (port: number) => ({ Cmd: ['/start'], ExposedPorts: { [`${port}/tcp`]: {} } })
  await writeImage(join(folder, 'mariadb'), {
    layers: [layer('mariadb-trixie'), accounts, mariadb],
    config: config(3306)
  })
  for (const suite of ['bookworm', 'trixie'])
    await writeImage(join(folder, suite), {
      layers: [layer('php-trixie'), layer(`wordpress-${suite}`), accounts, wordpress],
      config: { ...config(80), Env: ['PHP_INI_SCAN_DIR=/usr/local/etc/php/conf.d'], WorkingDir: '/var/www/html' }
    })
}
