/* The C client against one server: scenario SERVER PROXY-CONTROL. ../scenario_process.py describes the output. */
#include "harness.h"

#include <signal.h>
#include <stdio.h>

int main(int count, char **arguments) {
    if (count != 3) {
        fprintf(stderr, "usage: scenario SERVER PROXY-CONTROL\n");
        return 2;
    }
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    /* OpenSSL writes to its socket without MSG_NOSIGNAL. */
    signal(SIGPIPE, SIG_IGN);
    load_profile();
    server_address = arguments[1];
    open_control(arguments[2]);
    run_basics();
    run_shared();
    run_sessions();
    run_story();
    run_large_values();
    run_leader_change();
    printf("done\n");
    return failed_steps() > 0 ? 1 : 0;
}
