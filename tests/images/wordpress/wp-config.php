<?php
// Settings from the variables of Docker's official wordpress image, with its defaults.
function setting(string $name, string $default): string
{
    $file = getenv("WORDPRESS_{$name}_FILE");
    $value = $file ? rtrim(file_get_contents($file), "\r\n") : getenv("WORDPRESS_$name");
    return $value === false ? $default : $value;
}

$defaults = [
    'DB_HOST' => 'mysql',
    // No database has this account, so a Compose file must set both variables.
    'DB_USER' => 'example username',
    'DB_PASSWORD' => 'example password',
    'DB_NAME' => 'wordpress',
    'DB_CHARSET' => 'utf8mb4',
    'DB_COLLATE' => '',
];
// The entrypoint chooses the seed when it writes this file to the volume.
foreach (['AUTH', 'SECURE_AUTH', 'LOGGED_IN', 'NONCE'] as $use) {
    foreach (["{$use}_KEY", "{$use}_SALT"] as $name) {
        $defaults[$name] = hash('sha256', $name . 'RANDOM_SEED');
    }
}
foreach ($defaults as $name => $default) {
    define($name, setting($name, $default));
}
define('WP_DEBUG', (bool) setting('DEBUG', ''));
$table_prefix = setting('TABLE_PREFIX', 'wp_');

if (str_contains($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '', 'https')) {
    $_SERVER['HTTPS'] = 'on';
}
eval(setting('CONFIG_EXTRA', ''));

defined('ABSPATH') || define('ABSPATH', __DIR__ . '/');
require_once ABSPATH . 'wp-settings.php';
