// lockstep::tls brings lockstep's headers and both libraries of OpenSSL.
#include <openssl/err.h>
#include <openssl/ssl.h>

#if !__has_include(<lockstep/tls.hpp>)
#error "lockstep::tls does not bring lockstep's headers"
#endif

int main() { return TLS_method() != nullptr && ERR_peek_error() == 0 ? 0 : 1; }
