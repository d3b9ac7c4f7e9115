// node feed.mjs DATA_FOLDER HTTP_PORT LIBP2P_HOST LIBP2P_PORT

export const [dataFolder = '.', httpPort = '8080', libp2pHost = '127.0.0.1', libp2pPort = '0'] = process.argv.slice(2)

/** The multiaddresses of the nodes to which this one connects. */
export const friends = (process.env['FRIENDS'] ?? '').split(',').filter(each => each.startsWith('/'))
