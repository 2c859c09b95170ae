"""Object stores for the tests of archives and backups."""
